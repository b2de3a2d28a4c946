package storeset

import (
	"cmp"
	"errors"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/quorumlock/quorum/internal/machinestores"
)

// NewFlags selects the new set of a membership change.
type NewFlags struct {
	Stores []string // DSNs
	File   string   // a file of DSNs
	MaxTTL time.Duration
}

func (n NewFlags) named() bool { return len(n.Stores) > 0 || n.File != "" }

// newListPath returns the list of new stores that the flags select, or "" if there is none.
func (f *Flags) newListPath() string {
	switch {
	case len(f.New.Stores) > 0:
		return ""
	case f.New.File == "" && filepath.Clean(f.File) == machinestores.File: // naming the system-wide file must not hide its change
		return machinestores.NewFile()
	}
	return f.New.File
}

// preloadNewList reads the list of new stores, if any. It runs before the current stores are read.
// Otherwise, the new list could replace the old one between the two reads, and the client would see
// only the old list.
//
// A pipe is left to [Flags.Next], because it can be read only once, and quorum run opens its stores
// in a second process.
func (f *Flags) preloadNewList() *storeList {
	path := f.newListPath()
	if path == "" || isSpecialFile(path) {
		return nil
	}
	return readNewList(path)
}

// Next returns the flags for the new set during a membership change, and nil otherwise. The new set
// comes from f.New or else from the configuration, which does not apply if flags override the old
// set. A file without stores means that no change is in progress.
func (f *Flags) Next() (*Flags, error) {
	settings, err := f.Settings()
	if err != nil {
		return nil, err
	}
	given, list := f.New, f.newList
	if path := f.newListPath(); path != "" {
		if list == nil {
			list = readNewList(path)
		}
		if given.File != "" && list.isEmpty() {
			return nil, nil
		}
		if !list.isEmpty() && !errors.Is(list.err, fs.ErrNotExist) { // the system-wide list is optional
			given.File = path
		}
	}
	next := *f
	if changed := settings.Next(); changed != nil && !f.Named() {
		next.settings = changed
		if changed.MaxTTL() != settings.MaxTTL() {
			next.MaxTTL = changed.MaxTTL()
		}
	} else if !given.named() && given.MaxTTL == 0 {
		return nil, nil
	}
	if given.named() {
		next.Stores = given.Stores
		next.File, next.listed = given.File, list
	}
	next.MaxTTL = cmp.Or(given.MaxTTL, next.MaxTTL)
	return &next, nil
}
