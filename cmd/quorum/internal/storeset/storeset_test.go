//go:build unix

package storeset

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/internal/settings/machinestores"
)

// useTempSystemFiles redirects the system-wide files to a temporary directory.
func useTempSystemFiles(t *testing.T) {
	settings, stores := machinestores.Settings, machinestores.File
	t.Cleanup(func() { machinestores.Settings, machinestores.File = settings, stores })
	dir := t.TempDir()
	machinestores.Settings, machinestores.File = filepath.Join(dir, "quorum.yaml"), filepath.Join(dir, "stores")
}

func TestFlagsOverrideEnvironment(t *testing.T) {
	t.Setenv(Variable, "file:/environment,file:/other")
	file := filepath.Join(t.TempDir(), "stores")
	if err := os.WriteFile(file, []byte("# one\n  file:/one # the first\n\n# two\nfile:/two\t#\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		flags Flags
		want  []string
	}{
		{Flags{}, []string{"file:///environment", "file:///other"}},
		{Flags{Stores: []string{"file:/flag"}}, []string{"file:///flag"}},
		{Flags{Stores: []string{"'file:/flag'\r"}}, []string{"file:///flag"}},
		{Flags{File: file}, []string{"file:///one", "file:///two"}},
	} {
		if got, err := c.flags.Find(); err != nil || !slices.Equal(got.DSNs, c.want) || got.Notes != nil {
			t.Errorf("%+v: got %+v, %v, want %q", c.flags, got, err, c.want)
		}
	}
	if _, err := (&Flags{File: filepath.Join(t.TempDir(), "none")}).Find(); exit.Code(err) != exit.Usage {
		t.Errorf("missing stores file: got %v, want a usage error", err)
	}
}

// Programs started by cron, sudo or a service manager find the system-wide stores.
func TestSystemWideStoresAreTheFallback(t *testing.T) {
	useTempSystemFiles(t)
	t.Setenv(Variable, "file:/environment")
	for _, c := range []struct {
		text, want string
	}{
		{"\ufeff# saved by an editor\r\n\"file:/machine\"\r\n", "file:///machine"},
		{"# nothing\n", ""}, // must not fall back to another store
	} {
		if err := os.WriteFile(machinestores.File, []byte(c.text), 0o644); err != nil {
			t.Fatal(err)
		}
		t.Setenv(Variable, "file:/environment")
		if got, err := (&Flags{}).Find(); err != nil || got.DSNs[0] != "file:///environment" {
			t.Errorf("got %+v, %v, want the variable to override the system-wide file", got, err)
		}
		if err := os.Unsetenv(Variable); err != nil { // t.Setenv restores it
			t.Fatal(err)
		}
		got, err := (&Flags{}).Find()
		if c.want == "" && exit.Code(err) != exit.Usage || c.want != "" && (err != nil || !slices.Equal(got.DSNs, []string{c.want})) {
			t.Errorf("%q: got %+v, %v, want %q", c.text, got, err, c.want)
		}
	}
}

func TestStoresFileWithMoreThanOneDSNOnALineIsRejected(t *testing.T) {
	for _, line := range []string{"file:/one file:/two", "file:/one,file:/two", "file:/one two"} {
		file := filepath.Join(t.TempDir(), "stores")
		if err := os.WriteFile(file, []byte("# stores\n"+line+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		if got, err := readFile(file, file); exit.Code(err) != exit.Usage || !strings.Contains(err.Error(), "line 2") {
			t.Errorf("%q: got %+v, %v, want a usage error that names line 2", line, got, err)
		}
	}
}

func TestWorldReadableStoresFileWarnsOnlyAboutPasswords(t *testing.T) {
	for line, warned := range map[string]bool{"redis://h:1": false, "redis://user@h:1": false, "redis://user:pw@h:1": true} {
		file := filepath.Join(t.TempDir(), "stores")
		if err := os.WriteFile(file, []byte(line), 0o644); err != nil {
			t.Fatal(err)
		}
		set, err := readFile(file, file)
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Contains(strings.Join(set.Notes, ""), "chmod 600"); got != warned {
			t.Errorf("%s: warned %v, want %v", line, got, warned)
		}
	}
}

func TestEmptyStoresVariableIsAnError(t *testing.T) {
	for _, text := range []string{"", " ", " , "} {
		t.Setenv(Variable, text)
		if got, err := (&Flags{}).Find(); exit.Code(err) != exit.Usage || !strings.Contains(err.Error(), Variable) {
			t.Errorf("%s=%q: got %+v, %v, want a usage error that names it", Variable, text, got, err)
		}
	}
}

func TestMisspelledVariableIsNamed(t *testing.T) {
	useTempSystemFiles(t)
	t.Setenv("QUORUM_STORE", "redis://locks")
	if _, err := (&Flags{}).Find(); exit.Code(err) != exit.Usage || !strings.Contains(err.Error(), "did you mean QUORUM_STORES") {
		t.Errorf("Find() = %v, want a usage error with the correct name", err)
	}
}

func TestNewSetIsResolvedFromFlagsAndSettings(t *testing.T) {
	useTempSystemFiles(t)
	dir := t.TempDir()
	files := map[string]string{"empty": "# none\n", "new": "file:/flag\n"}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv(Variable, "file:/old")
	t.Setenv("QUORUM_NEW_STORES", "file:/variable")
	for _, c := range []struct {
		old, given Flags
		want       string // a store, an error, or empty if no change is in progress
	}{
		{Flags{}, Flags{}, "file:///variable"},
		{Flags{}, Flags{Stores: []string{"file:/flag"}}, "file:///flag"},
		{Flags{}, Flags{File: filepath.Join(dir, "new")}, "file:///flag"},
		{Flags{}, Flags{File: filepath.Join(dir, "empty")}, ""},
		{Flags{}, Flags{File: filepath.Join(dir, "none")}, "--new-stores-file " + dir},
		{Flags{Stores: []string{"file:/other"}}, Flags{}, ""},
		{Flags{Stores: []string{"file:/other"}}, Flags{MaxTTL: time.Second}, "file:///other"},
	} {
		next, err := c.old.Next(c.given)
		got := ""
		if next != nil && err == nil {
			var set *Set
			if set, err = next.Find(); err == nil {
				got = set.DSNs[0]
			}
		}
		if err != nil {
			got = err.Error()
		}
		if c.want == "" && got != "" || !strings.Contains(got, c.want) {
			t.Errorf("Flags %+v, new set %+v: got %q, want %q", c.old, c.given, got, c.want)
		}
	}
}

// newLocalDirectory points the local store at a directory whose parents do not exist, as for a
// user who has never run quorum.
func newLocalDirectory(t *testing.T) {
	machinestores.Directory = filepath.Join(t.TempDir(), "state", "quorum", "locks")
	t.Cleanup(func() { machinestores.Directory = "" })
}

func TestLocalStoreIsAcceptedBeforeItsDirectoryExists(t *testing.T) {
	write := func(t *testing.T, path, text string) string {
		t.Helper()
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	const settings = "default:\n  stores: [local]\n"
	for name, selectLocal := range map[string]func(*testing.T, *Flags){
		"flag":                 func(_ *testing.T, f *Flags) { f.Stores = []string{"Local"} },
		"variable":             func(t *testing.T, _ *Flags) { t.Setenv(Variable, "local") },
		"stores file":          func(t *testing.T, f *Flags) { f.File = write(t, filepath.Join(t.TempDir(), "stores"), "local\n") },
		"settings file":        func(t *testing.T, f *Flags) { f.Config = write(t, filepath.Join(t.TempDir(), "q.yaml"), settings) },
		"system stores file":   func(t *testing.T, _ *Flags) { write(t, machinestores.File, "local\n") },
		"system settings file": func(t *testing.T, _ *Flags) { write(t, machinestores.Settings, settings) },
	} {
		t.Run(name, func(t *testing.T) {
			useTempSystemFiles(t)
			newLocalDirectory(t)
			var flags Flags
			selectLocal(t, &flags)
			set, err := flags.Find()
			if err != nil {
				t.Fatal(err)
			}
			if want := []string{"file://" + machinestores.Directory}; set.Notes != nil || !slices.Equal(set.DSNs, want) {
				t.Errorf("Find() = %+v, want the stores %q without a note", set, want)
			}
		})
	}
}

func TestSystemFileNamedByAFlagFollowsItsChange(t *testing.T) {
	useTempSystemFiles(t)
	old := Flags{File: machinestores.File}
	if next, err := old.Next(Flags{}); next != nil || err != nil {
		t.Fatalf("without new-stores: Next = %+v, %v", next, err)
	}
	if err := os.WriteFile(machinestores.NewFile(), []byte("file:/new\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	next, err := old.Next(Flags{})
	if next == nil || err != nil {
		t.Fatalf("Next = %+v, %v", next, err)
	}
	if set, err := next.Find(); err != nil || !slices.Equal(set.DSNs, []string{"file:///new"}) {
		t.Errorf("the new set is %+v, %v", set, err)
	}
}

func TestDSNInPlaceOfAPathShowsNoPassword(t *testing.T) {
	const dsn = "redis://:s3cret@h.example"
	for _, flags := range []Flags{{File: dsn}, {Config: dsn}} {
		if _, err := flags.Find(); exit.Code(err) != exit.Usage || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%+v: got %v, want a usage error without the password", flags, err)
		}
	}
}
