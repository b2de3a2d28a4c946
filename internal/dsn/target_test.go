package dsn

import (
	"errors"
	"strings"
	"testing"
)

func TestNewTargetSetsNameAndStripsDomainParameter(t *testing.T) {
	for text, want := range map[string]string{"redis://u:secret@h:1/?domain=rack": "redis://h:1", "redis://u:secret@h?name=a&domain=rack": "a"} {
		u, err := Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		target := NewTarget(u, nil)
		if q := target.URL.Query(); target.Name != want || q.Get("name") != want || target.Domain != "rack" || q.Has("domain") {
			t.Errorf("%s: %+v, want the name %q", text, target, want)
		}
		if got := target.Explain(errors.New("secret is wrong")).Error(); strings.Contains(got, "secret") || !strings.Contains(got, want) {
			t.Errorf("Explain = %q, want the name and no password", got)
		}
	}
}

func TestUnknownSchemeNamesThePackage(t *testing.T) {
	for scheme, want := range map[string]string{
		"mysql": "mysqlstore", "mongodb": "mongostore", "mongodb+srv": "mongostore", "dynamodb": "dynamostore", "redis+cluster": "redisstore",
	} {
		if err := UnknownScheme(scheme, nil); !strings.Contains(err.Error(), "/stores/"+want+" and pass its Opener()") {
			t.Errorf("%s: %v, want a hint to import %s", scheme, err, want)
		}
	}
}
