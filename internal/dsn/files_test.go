//go:build unix

package dsn

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestEndlessAndHugeCertificateFilesAreRejected(t *testing.T) {
	small, huge := filepath.Join(t.TempDir(), "small"), filepath.Join(t.TempDir(), "huge")
	for path, size := range map[string]int{small: maxFileSize, huge: maxFileSize + 1} {
		if err := os.WriteFile(path, make([]byte, size), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, start := range []string{
		"rediss+sentinel://h/main?cacert=", "etcds://h?key=", "consuls://h?ca=", "postgres://h/db?sslrootcert=", "u@tcp(h)/db?ssl-ca=",
		"mongodb+srv://h/db?tlsCAFile=", "kube://locks?kubeconfig=", "custom://h?key=",
	} {
		for path, rejected := range map[string]bool{"/dev/zero": true, huge: true, small: false, os.DevNull: false, "missing": false} {
			u, err := Parse(start + path)
			if err != nil {
				t.Fatal(err)
			}
			rejected = rejected && !strings.HasPrefix(start, "custom") // whose parameter need not be a file
			if err := NewTarget(u, nil).Check(); (err != nil) != rejected {
				t.Errorf("%s%s: %v, want rejected = %v", start, path, err, rejected)
			}
		}
	}
}
