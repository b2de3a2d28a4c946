package config

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/settings/machinestores"
)

// hasStores reports whether a file or a variable specifies the stores of s.
func (s *Settings) hasStores() bool { return s.from["stores"] != "" }

// useCommonStores makes resources without stores inherit those of [Default], which inherits the
// system-wide stores. If there are no resources, the system-wide stores become Default.
// pathGiven is as in systemStores.
func useCommonStores(all map[string]*Settings, environ []string, pathGiven bool) {
	common := all[Default]
	if common == nil || !common.hasStores() {
		common = systemStores(environ, pathGiven)
	}
	if len(all) == 0 && (common.hasStores() || common.storesErr != nil) {
		all[Default] = newSettings()
	}
	for _, s := range all {
		if !s.hasStores() {
			s.inheritStores(common)
		}
	}
}

// inheritStores inherits the stores and related settings from other, except those that s already has.
func (s *Settings) inheritStores(other *Settings) {
	s.storesErr = other.storesErr
	for _, field := range storeSetFields {
		if s.from[field] == "" {
			s.copy(field, other)
		}
	}
}

// systemStores returns the stores of an enclosing `quorum run`, or else those in the system-wide files.
//
// pathGiven means that the program passed the path of its own configuration file. The default file,
// which findFile selects, has then not been read yet, and takes precedence over machinestores.File.
func systemStores(environ []string, pathGiven bool) *Settings {
	if enclosing := enclosingRunStores(environ); enclosing != nil {
		return enclosing
	}
	s := newSettings()
	if pathGiven {
		all, _, err := read("", withoutSettings(environ))
		if err != nil {
			s.storesErr = err
			return s
		}
		if all[Default] != nil {
			return all[Default]
		}
	}
	change := readSystemChange()
	found, err := machinestores.Read(machinestores.File)
	if errors.Is(err, fs.ErrNotExist) {
		return s
	}
	if err == nil {
		found, err = expandLocal(found)
	}
	if err != nil {
		s.storesErr = fmt.Errorf("%w: %s: %w", quorum.ErrInvalidOption, machinestores.File, err)
		return s
	}
	s.stores = found
	s.from["stores"], s.sources["stores"] = machinestores.File, machinestores.Source{Path: machinestores.File}
	s.addSystemChange(change)
	return s
}

// withoutSettings returns environ without the variables that override settings.
func withoutSettings(environ []string) []string {
	return slices.DeleteFunc(slices.Clone(environ), func(entry string) bool {
		name, _, _ := strings.Cut(entry, "=")
		return strings.HasPrefix(name, "QUORUM_") && name != fileVariable
	})
}

// variable returns the value of a variable. The last entry wins, as in os/exec.
func variable(environ []string, name string) (value string, found bool) {
	for _, entry := range environ {
		if v, ok := strings.CutPrefix(entry, name+"="); ok {
			value = v
			found = true
		}
	}
	return value, found
}

// storeSetFields are the settings in which all clients of a set of stores must agree.
var storeSetFields = []string{"stores", "strategy", "max_ttl", "new_stores", "new_strategy", "new_max_ttl"}
