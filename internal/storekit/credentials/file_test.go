package credentials

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestSecretInLatin1IsRejectedWithoutItsContent(t *testing.T) {
	path := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(path, []byte("hunter\xfc\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := ReadFile(path, "password"); err == nil || !strings.Contains(err.Error(), "not valid UTF-8") || strings.Contains(err.Error(), "hunter") {
		t.Errorf("got %v", err)
	}
}
