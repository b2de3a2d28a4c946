package main

import (
	"io/fs"
	"os"
)

// directoryItems returns the path and the contents of each file of a file store.
func directoryItems(dir string) (items [][]string) {
	notes["boot"] = bootID()
	check(fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			items = append(items, []string{name, string(must(fs.ReadFile(os.DirFS(dir), name)))})
		}
		return err
	}))
	return items
}
