package credentials

import (
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"
)

// maxSecretSize leaves room for the access tokens that cloud providers use as passwords.
const maxSecretSize = 64 << 10

// ReadFile returns the secret in a file. what names the secret in errors, such as "password".
func ReadFile(path, what string) (string, error) {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return "", fmt.Errorf("%s must be a regular file, because it is read repeatedly", path)
	}
	file, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer file.Close()
	content, err := io.ReadAll(io.LimitReader(file, maxSecretSize+1))
	if err != nil {
		return "", err
	}
	secret := strings.TrimRight(strings.TrimPrefix(string(content), "\ufeff"), "\r\n")
	if secret == "" || len(content) > maxSecretSize || strings.Contains(secret, "\n") {
		return "", fmt.Errorf("%s must contain only the %s, on one line", path, what)
	}
	if !utf8.ValidString(secret) {
		return "", fmt.Errorf("%s, line 1: the text is not valid UTF-8; save the file as UTF-8", path)
	}
	return secret, nil
}
