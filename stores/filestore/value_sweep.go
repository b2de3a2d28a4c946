package filestore

import (
	"os"
	"path"
	"time"
)

// A directory can hold any number of permanent values, so finding the expired ones by reading them all would block every
// lock. A value that expires therefore has an entry in an index, such as the empty file expiry/2027-01-31/HASH, and each
// write removes a few values of the earliest day that has passed.
//
// The index is only a hint, so it is not synced and its errors are ignored. A value is removed only if its own file says
// that it has expired. Values without an entry, such as those of an earlier release, are found by a slow pass over all
// values, which each write of a process continues.
const (
	expiryDir    = "expiry"
	indexedFor   = 365 * 24 * time.Hour // a value that lasts longer counts as permanent
	sweptOfIndex = 4                    // entries per write, which adds at most one
	sweptOfPass  = 2                    // files per write
)

// indexEntry returns the name of a value's entry, or "" if it needs none.
func (d *directory) indexEntry(v storedValue) string {
	until := time.Unix(v.Until, 0)
	if v.Key == "" || until.Sub(d.wall()) > indexedFor {
		return ""
	}
	return path.Join(expiryDir, dayOf(until), path.Base(valueFile(v.Key)))
}

func dayOf(t time.Time) string { return t.UTC().Format(time.DateOnly) }

// reindex replaces the entry of old with that of v.
func (d *directory) reindex(old, v storedValue) {
	if entry := d.indexEntry(old); entry != "" {
		_ = d.root.Remove(entry)
	}
	if entry := d.indexEntry(v); entry != "" {
		_ = d.makeShard(expiryDir)
		_ = d.makeShard(path.Dir(entry))
		if f, err := d.createFile(entry); err == nil {
			_ = f.Close()
		}
	}
}

// sweepValues removes a few expired values. It runs under the lock.
func (d *directory) sweepValues() {
	if days, _ := d.sortedNames(expiryDir); len(days) > 0 && days[0] < dayOf(d.wall()) {
		day := path.Join(expiryDir, days[0])
		if list, err := d.root.Open(day); err == nil {
			for _, name := range d.removeExpired(list, sweptOfIndex) {
				_ = d.root.Remove(path.Join(day, name))
			}
			_ = list.Close()
		}
		_ = d.root.Remove(day) // fails until it is empty
	}
	if d.valuePass == nil {
		d.valuePass, _ = d.root.Open(valuesDir)
	} else if len(d.removeExpired(d.valuePass, sweptOfPass)) == 0 {
		_ = d.valuePass.Close()
		d.valuePass = nil
	}
}

// removeExpired reads the next n names from list, removes the values with those names that have expired, and returns all names.
func (d *directory) removeExpired(list *os.File, n int) []string {
	names, _ := list.Readdirnames(n)
	for _, name := range names {
		file := path.Join(valuesDir, name)
		if v, err := d.readValue(file); err == nil && v.Key == "" && isHex(name) {
			_ = d.root.Remove(file)
		}
	}
	return names
}
