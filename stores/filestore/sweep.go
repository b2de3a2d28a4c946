package filestore

import (
	"fmt"
	"math/rand/v2"
	"os"
	"time"
)

// A key's file outlives its votes, because it holds the token counter. A program that locks a million order numbers
// would leave a million files, and the store has no background process to remove them.
//
// A call that creates a key file also examines a few other files and removes idle ones. It
// examines more files than it creates, which bounds the directory's size without making any call
// slow. A call that moves the step waits for the disk anyway, so it examines more, which also
// cleans up stores with few keys.
//
// Each process starts at a random shard, so that short-lived processes cover all shards between them.
const (
	sweepOnCreate = 4
	sweepOnStep   = 64
	maxSkipped    = 32 // exhausted shards per sweep
)

// previousEpochRetention is how long the previous epoch's files are retained. Like idle counters, they
// show how the last lease ended.
const previousEpochRetention = 10 * time.Minute

type sweeper struct {
	list  *os.File // the shard that is being listed, or nil
	shard string
	next  uint8
}

func (s *sweeper) close() error {
	if s.list == nil {
		return nil
	}
	err := s.list.Close()
	s.list = nil
	return err
}

// sweepFiles examines up to most files. It runs under the lock, after the call's own work. Errors
// are ignored, because they affect no lock and a later sweep retries.
func (d *directory) sweepFiles(r *update, most int) {
	s := &d.sweep
	for files, shards := 0, 0; files < most && shards < maxSkipped; {
		if s.list == nil {
			if s.shard == "" {
				s.next = uint8(rand.Uint32())
			}
			s.shard = fmt.Sprintf("%02x", s.next)
			s.next++
			var err error
			if s.list, err = d.root.Open(s.shard); err != nil {
				s.list = nil
				shards++
				continue
			}
		}
		entries, err := s.list.ReadDir(most - files)
		for _, e := range entries {
			d.sweepFile(r, s.shard, e.Name())
		}
		files += len(entries)
		if err != nil {
			_ = s.close()
			shards++
		}
	}
}

// sweepFile removes a file if it is idle. The record in r is already durable, and its step ensures
// that the key's next token is higher than its last.
func (d *directory) sweepFile(r *update, shard, base string) {
	epoch, ours := epochOf(base)
	file := shard + "/" + base
	switch {
	case !ours, epoch == r.after.Before && r.now < r.after.Life.Add(previousEpochRetention):
		return
	case epoch == r.after.Life:
		n, err := d.readName(file)
		if err != nil {
			return
		}
		n.close()
		if !n.Name.Idle(&r.after.Record, r.now) {
			return
		}
	}
	_ = d.root.Remove(file)
}
