package acceptance

import (
	"os"
	"strings"
	"testing"
)

// WantDocumented fails the test unless the package's doc.go contains each of texts, ignoring line breaks.
func WantDocumented(t testing.TB, texts ...string) {
	t.Helper()
	WantInFile(t, "doc.go", texts...)
}

// WantInFile is like WantDocumented for another file, such as a page of the manual.
func WantInFile(t testing.TB, name string, texts ...string) {
	t.Helper()
	source, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	var words []string
	for line := range strings.Lines(string(source)) {
		words = append(words, strings.Fields(strings.TrimPrefix(line, "//"))...)
	}
	page := strings.Join(words, " ")
	for _, text := range texts {
		if !strings.Contains(page, strings.Join(strings.Fields(text), " ")) {
			t.Errorf("%s does not contain %q", name, text)
		}
	}
}
