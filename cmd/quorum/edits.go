package main

import (
	"errors"
	"io/fs"
	"os"
	"time"

	"github.com/quorumlock/quorum/cmd/quorum/internal/storeset"
	"github.com/quorumlock/quorum/internal/settings/livesets"
)

const (
	// editRetryInterval is the interval between attempts to apply a rejected edit, which may become
	// valid at a later stage of the change.
	editRetryInterval = 5 * time.Second
	// editLimit bounds the queries for one edit.
	editLimit = 15 * time.Second
)

// configuredSets is the content of the configuration files.
type configuredSets struct {
	current, next *livesets.Spec
	nextFlags     *storeset.Flags
}

func (c configuredSets) equal(other configuredSets) bool {
	return c.current.Equal(other.current) && c.next.Equal(other.next)
}

// readSets reads the configuration files.
func (f *storeFlags) readSets() (c configuredSets, err error) {
	flags, err := f.Reloaded()
	if err != nil {
		return c, err
	}
	_, err = os.Stat(f.next.File)
	removed := f.next.File != "" && errors.Is(err, fs.ErrNotExist) // the new list may have replaced the old one
	if !removed {
		if c.nextFlags, err = flags.Next(f.next); err != nil {
			return c, err
		}
	}
	c.current, err = specOf(flags)
	if err == nil && c.nextFlags != nil {
		c.next, err = specOf(c.nextFlags)
	}
	return c, err
}

func specOf(flags *storeset.Flags) (*livesets.Spec, error) {
	found, err := flags.Find()
	if err != nil {
		return nil, err
	}
	settings, err := flags.Settings()
	if err != nil {
		return nil, err
	}
	return &livesets.Spec{Stores: found.DSNs, Strategy: settings.Strategy(), MaxTTL: flags.MaxTTL}, nil
}
