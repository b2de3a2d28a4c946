package config

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"slices"
	"strings"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/settings/machinestores"
)

// `quorum run` passes its stores to its command in QUORUM_STORES. The other storeSetFields are in an entry
// of QUORUM_HELD, such as "set:max_ttl=2m0s&strategy=unanimous". That entry also names the file that each
// field came from, as in "stores_file=PATH&stores_resource=NAME". The command reads those files itself, so
// that it sees later edits, and so that their passwords need not be in its environment.

// isNested reports whether environ has the stores of an enclosing `quorum run`.
func isNested(environ []string) bool {
	_, held := variable(environ, heldVariable)
	_, named := variable(environ, storesVariable)
	return held && named
}

// enclosingRunStores returns the stores of an enclosing `quorum run`, or nil. They are inherited rather
// than configured, so they do not override the program's own file.
func enclosingRunStores(environ []string) *Settings {
	if !isNested(environ) {
		return nil
	}
	stores, _ := variable(environ, storesVariable)
	entry := setEntry(environ)
	if replaced := entry.Has("passed") && entry.Get("passed") != stores; replaced { // the command has chosen other stores
		entry = url.Values{"max_ttl": entry["max_ttl"], "strategy": entry["strategy"]}
	}
	current, err := readSources(entry, environ)
	if err == nil {
		current.assignPassed(stores, entry)
		return current
	}
	// Another user or a container may be unable to read the files. The passed values then apply, if they are complete.
	passed := newSettings()
	passed.assignPassed(stores, entry)
	outOfReach := errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission)
	if !outOfReach || passed.storesErr != nil {
		passed.storesErr = fmt.Errorf("%w: cannot read the stores of the enclosing quorum run: %w; make the file valid and readable, or set %s",
			quorum.ErrInvalidOption, err, storesVariable)
	}
	return passed
}

// setEntry returns the entry of QUORUM_HELD that describes the set of stores. It ignores a malformed one.
func setEntry(environ []string) url.Values {
	held, _ := variable(environ, heldVariable)
	for entry := range strings.FieldsSeq(held) {
		query, isSet := strings.CutPrefix(entry, "set:")
		if values, err := url.ParseQuery(query); isSet && err == nil {
			return values
		}
	}
	return nil
}

// sourceIn returns the file that entry names for a field. Its Path is empty if there is none.
func sourceIn(entry url.Values, field string) machinestores.Source {
	return machinestores.Source{Path: entry.Get(field + "_file"), Resource: entry.Get(field + "_resource")}
}

// assignPassed gives the fields that were not read from a file the values that the enclosing run had when
// its command started. It reports an invalid or withheld value in storesErr.
func (s *Settings) assignPassed(stores string, entry url.Values) {
	for _, field := range storeSetFields {
		value, from := entry.Get(field), heldVariable
		if field == "stores" {
			value, from = stores, storesVariable
		}
		if wasRead := s.sources[field].Path != ""; !wasRead && (value != "" || field == "stores") {
			err := s.assign(field, value, from, from)
			s.storesErr = cmp.Or(s.storesErr, err)
		}
		s.sources[field] = sourceIn(entry, field)
	}
}

// errWithheld explains [machinestores.Withheld] to a command that cannot find the file of the DSNs.
var errWithheld = errors.New("the enclosing quorum run does not pass on passwords from files; " +
	"give it a regular file rather than a pipe and keep " + heldVariable + " set, or set " + storesVariable + " for this command")

// readSources returns the current values of the fields for which entry names a file.
func readSources(entry url.Values, environ []string) (*Settings, error) {
	s, files := newSettings(), map[machinestores.Source]*Settings{}
	for _, field := range slices.Backward(storeSetFields) { // the new stores come first; see readSystemChange
		source := sourceIn(entry, field)
		var err error
		switch {
		case source.Path == "":
			continue
		case source.Resource == "":
			files[source], err = readList(source.Path, field)
		case files[source] == nil:
			files[source], err = readResource(source, environ)
		}
		if err != nil {
			return nil, err
		}
		s.copy(field, files[source])
		s.sources[field] = source
	}
	if source := s.sources["stores"]; source.Path != "" && len(s.stores) == 0 {
		return nil, cmp.Or(files[source].storesErr, fmt.Errorf("%s no longer lists the stores", source.Path))
	}
	return s, nil
}

// readList reads a field from a file with one DSN per line.
func readList(path, field string) (*Settings, error) {
	s := newSettings()
	found, err := machinestores.ReadNew(path)
	if field == "new_stores" && errors.Is(err, fs.ErrNotExist) { // the new list has replaced the old one
		return s, nil
	}
	if err != nil || len(found) == 0 {
		return s, err
	}
	err = s.assign(field, strings.Join(found, " "), path, path)
	return s, err
}

// readResource reads the settings that a configuration file itself has for a resource.
func readResource(source machinestores.Source, environ []string) (*Settings, error) {
	var change systemChange
	if source == (machinestores.Source{Path: machinestores.Settings, Resource: Default}) {
		change = readSystemChange()
	}
	f, err := readFile(source.Path)
	if err != nil {
		return nil, err
	}
	all, err := f.resources(environ)
	if err != nil {
		return nil, err
	}
	s := cmp.Or(all[source.Resource], newSettings())
	s.addSystemChange(change)
	return s, change.err
}
