package storeset

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/quorumlock/quorum/internal/settings/machinestores"
)

// ForCommand returns the DSNs for the environment of another program, unless that would reveal a password
// from a file. The program may log its environment, or run as a user who must not read the file.
func (s *Set) ForCommand() string {
	if s.InFile && HasPassword(s.DSNs...) {
		return machinestores.Withheld
	}
	return strings.Join(s.DSNs, " ")
}

// Sources maps the settings of a set of stores to the files from which another process can read them.
type Sources map[string]machinestores.Source

// Sources returns the files that configure the set and its membership change, or that can do so after an
// edit. next is as in [Flags.Next]. The settings must have been read.
func (f *Flags) Sources(next Flags) Sources {
	all := Sources{}
	for _, name := range []string{"stores", "strategy", "max_ttl", "new_stores", "new_strategy", "new_max_ttl"} {
		path, resource := f.settings.File(name)
		isSet := path != "" || f.settings.From(name) != ""
		overridden := f.Named() && (name == "stores" || strings.HasPrefix(name, "new_"))
		switch stores := all["stores"]; {
		case name == "stores" && overridden:
			all[name] = machinestores.Source{Path: f.File}
		case isSet && !overridden:
			all[name] = machinestores.Source{Path: path, Resource: resource}
		case stores.Resource != "":
			all[name] = stores
		case name == "new_stores" && filepath.Clean(stores.Path) == machinestores.File:
			all[name] = machinestores.Source{Path: machinestores.NewFile()}
		}
	}
	if next.Named() {
		all["new_stores"] = machinestores.Source{Path: next.File}
	}
	if f.fixedMax {
		delete(all, "max_ttl")
	}
	if next.MaxTTL != 0 {
		delete(all, "new_max_ttl")
	}
	for name, source := range all {
		source.Path = pathForOthers(source.Path)
		all[name] = source
		if source.Path == "" {
			delete(all, name)
		}
	}
	return all
}

// pathForOthers returns a path under which any process can read a file, or "" for an empty path or a pipe.
// It keeps symbolic links, because Kubernetes replaces a secret by changing one.
func pathForOthers(path string) string {
	if info, err := os.Stat(path); path == "" || (err == nil && !info.Mode().IsRegular()) {
		return ""
	}
	path, _ = filepath.Abs(path) // empty after an error
	if isDescriptor := strings.HasPrefix(path, "/dev/fd/") || strings.HasPrefix(path, "/proc/"); !isDescriptor {
		return path
	}
	if target, err := filepath.EvalSymlinks(path); err == nil && target != path {
		return target
	}
	return ""
}
