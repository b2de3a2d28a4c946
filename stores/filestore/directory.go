package filestore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/model"
)

// The store's directory may be in a place that other users can reach, such as /tmp. One of them could, for example,
// replace a key's file with a symbolic link, so that the store overwrites another file. The store therefore checks
// the directory's owner and mode, opens all files relative to it, and rejects links.

// Files at the top of the directory. Key files are in subdirectories; see name.go.
const (
	lockName   = "lock"   // empty; locked during each call, and never removed
	recordName = "record" // the state of the store as a whole
	tempName   = "fresh"  // a temporary file; only the holder of the lock creates it
)

// prepareTimeout bounds how long New waits for another process that prepares
// the same directory.
const prepareTimeout = 5 * time.Second

var errReplaced = errors.New("the directory was removed or replaced after it was opened, " +
	"so the state of its locks is unknown; open the store again")

// directory is the store's directory and its files. All access to the files
// needs the lock, see lock.go.
type directory struct {
	*machine
	store  string // the store's name
	path   string
	root   *os.Root
	opened fs.FileInfo // the directory as it was opened
	mode   fs.FileMode // of its files
	group  int         // of its files; -1 selects the system's default
	advice []string
	remote bool // other machines may use it

	mu     chan struct{} // a cancelable mutex that guards the fields below
	closed bool
	lock   *os.File
	cached recordCache
	sweep  sweeper

	lockInfo  fs.FileInfo
	valuePass *os.File // the listing that sweepValues continues, or nil
}

// openDirectory opens or creates the directory at path. It rejects one that other users could
// tamper with.
func openDirectory(store, path string, m *machine) (d *directory, err error) {
	path, err = filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, fmt.Errorf("create the directory: %w", err)
	}
	fi, err := os.Lstat(path)
	if err != nil {
		return nil, err
	}
	d = &directory{machine: m, store: store, path: path, opened: fi, mu: make(chan struct{}, 1)}
	if d.mode, d.group, err = m.access(fi); err != nil {
		return nil, err
	}
	if d.root, err = os.OpenRoot(path); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			_ = d.close()
		}
	}()
	if opened, err := d.root.Stat("."); err != nil || !os.SameFile(fi, opened) {
		return d, errors.Join(errors.New("the directory was replaced while it was being opened"), err)
	}
	return d, d.prepare()
}

// access returns the mode and group for this user's files in the directory, or an error if the
// user may not use it.
func (m *machine) access(fi fs.FileInfo) (mode fs.FileMode, group int, err error) {
	uid, gid := 0, 0
	if fi.IsDir() {
		uid, gid = m.owner(fi)
	}
	perm := fi.Mode().Perm()
	sharedWithGroup := uid == 0 && perm&0o070 == 0o070
	switch {
	case fi.Mode()&fs.ModeSymlink != 0:
		return 0, 0, errors.New("the path is a symbolic link, which could be redirected to another directory; specify its target instead")
	case !fi.IsDir():
		return 0, 0, errors.New("the path is not a directory")
	case perm&0o002 != 0:
		return 0, 0, fmt.Errorf("the directory is world-writable (mode %04o), so any user could acquire or release its locks; "+
			"use a private directory", perm)
	case uid == 0 && fi.Mode()&fs.ModeSticky != 0 && perm&0o020 != 0:
		return 0, 0, fmt.Errorf("the directory's sticky bit prevents members of group %d from replacing each other's files; remove it with chmod -t", gid)
	case sharedWithGroup && (m.user == 0 || slices.Contains(m.groups, gid)):
		return 0o660, gid, nil
	case uid == m.user:
		return 0o600, -1, nil
	case uid == 0:
		return 0, 0, fmt.Errorf("the directory is owned by root and grants group %d access %03o (mode %04o); "+
			"user %d needs to be in that group and the group needs rwx", gid, perm&0o070, perm, m.user)
	}
	return 0, 0, fmt.Errorf("the directory is owned by user %d, but this process runs as user %d; "+
		"use a directory owned by this user, or one owned by root and shared with a group", uid, m.user)
}

// prepare writes the record of a new directory and opens the lock file. Concurrent processes
// serialize by locking the directory itself. Creating a lock file first would leave the directory
// nonempty, so other processes would not recognize it as new.
func (d *directory) prepare() error {
	dir, err := d.root.Open(".")
	if err != nil {
		return err
	}
	defer dir.Close()
	ctx, cancel := context.WithTimeout(context.Background(), prepareTimeout)
	defer cancel()
	// NFS cannot lock directories. Processes that start concurrently in a new directory there may
	// treat it as having lost data.
	if err := d.pollLock(ctx, dir, exclusive); err != nil && ctx.Err() != nil {
		return fmt.Errorf("another process is preparing the directory: %w", err)
	}
	if fsType := d.network(dir); fsType != "" {
		d.remote = true
		d.advice = append(d.advice, fmt.Sprintf("%s is on a network file system (%s), but its locks work on only one machine; "+
			"the store stays quarantined if two machines use it, and is quarantined for MaxTTL after a reboot", d.path, fsType))
	}
	untouched, sure := d.untouched(dir)
	_, err = dir.ReadDir(1)
	empty := errors.Is(err, io.EOF)
	if _, err := d.root.Lstat(lockName); !empty && errors.Is(err, fs.ErrNotExist) && d.hasUnrelatedFiles() {
		d.advice = append(d.advice, fmt.Sprintf("%s contains unrelated files; use a dedicated directory for locks", d.path))
	}
	if !sure {
		d.advice = append(d.advice, fmt.Sprintf("the file system of %s does not record birth times, "+
			"so the store cannot detect data loss if the directory is emptied", d.path))
	}
	if empty && (untouched || !sure) {
		r := d.nextEpoch(record{})
		r.Record = model.NewSuccessor(d.store, d.boot, r.Now(d.clock))
		if err := d.writeRecord(r); err != nil {
			return fmt.Errorf("write the initial record: %w", err)
		}
		d.syncParent()
	}
	return d.openLock()
}

// hasUnrelatedFiles reports whether the directory contains files that no store created.
func (d *directory) hasUnrelatedFiles() bool {
	dir, err := d.root.Open(".")
	if err != nil {
		return false
	}
	defer dir.Close()
	names, _ := dir.Readdirnames(-1)
	return slices.ContainsFunc(names, func(name string) bool {
		isSubdirectory := len(name) == 2 && isHex(name)
		ofStore := name == recordName || name == tempName || isSubdirectory
		return !ofStore && name != "lost+found"
	})
}

// openLock opens or creates the lock file.
func (d *directory) openLock() error {
	f, info, err := d.open(lockName)
	if errors.Is(err, fs.ErrNotExist) {
		if f, err = d.createFile(lockName); err == nil {
			info, err = f.Stat()
		} else if errors.Is(err, fs.ErrExist) {
			f, info, err = d.open(lockName)
		}
	}
	if err != nil {
		return err
	}
	if d.lock != nil {
		_ = d.lock.Close()
	}
	d.lock, d.lockInfo = f, info
	return nil
}

// close closes all files.
func (d *directory) close() error {
	d.closed = true
	err := d.root.Close()
	if d.lock != nil {
		err = errors.Join(err, d.lock.Close())
	}
	if d.valuePass != nil {
		err = errors.Join(err, d.valuePass.Close())
	}
	return errors.Join(err, d.sweep.close())
}

// open opens an existing file in the directory and rejects symbolic links. d.root blocks links
// that lead outside, and an internal link is detected because it differs from the opened file.
// Pipes and devices are rejected first, because opening them could block.
func (d *directory) open(name string) (*os.File, fs.FileInfo, error) {
	named, err := d.root.Lstat(name)
	if err != nil {
		return nil, nil, err
	}
	if !named.Mode().IsRegular() {
		return nil, nil, fmt.Errorf("%s is not a regular file but %s; find out how it got there, then remove it",
			filepath.Join(d.path, name), kindOf(named))
	}
	f, err := d.root.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return nil, nil, err
	}
	opened, err := f.Stat()
	if err != nil || !os.SameFile(named, opened) {
		_ = f.Close()
		return nil, nil, errors.Join(fmt.Errorf("%s was replaced while it was being opened", filepath.Join(d.path, name)), err)
	}
	return f, opened, nil
}

func kindOf(fi fs.FileInfo) string {
	switch {
	case fi.Mode()&fs.ModeSymlink != 0:
		return "a symbolic link"
	case fi.IsDir():
		return "a directory"
	}
	return "a file of type " + fi.Mode().Type().String()
}

// createFile creates a file, and fails if it exists.
func (d *directory) createFile(name string) (*os.File, error) {
	f, err := d.root.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, d.mode)
	if err != nil || d.group < 0 {
		return f, err
	}
	// Other members of the group need access regardless of this process's umask.
	if err := errors.Join(f.Chown(-1, d.group), f.Chmod(d.mode)); err != nil {
		_ = f.Close()
		return nil, errors.Join(fmt.Errorf("change the group of %s to %d: %w", filepath.Join(d.path, name), d.group, err),
			d.root.Remove(name))
	}
	return f, nil
}

// read opens a file and returns its contents too.
func (d *directory) read(name string) (*os.File, []byte, error) {
	f, info, err := d.open(name)
	if err != nil {
		return nil, nil, err
	}
	if info.Size() > maxCell {
		err = fmt.Errorf("%w: the file is larger than %d bytes", errDamaged, maxCell)
	} else {
		text := make([]byte, info.Size())
		if _, err = io.ReadFull(f, text); err == nil {
			return f, text, nil
		}
	}
	_ = f.Close()
	return nil, nil, err
}

// replaceFile replaces a file atomically. If durable is set, the file is synced before replaceFile
// returns.
func (d *directory) replaceFile(name string, text []byte, durable bool) error {
	// A killed process may have left a temporary file.
	if err := d.root.Remove(tempName); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	f, err := d.createFile(tempName)
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	if durable && err == nil {
		err = d.sync(f)
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := d.root.Rename(tempName, name); err != nil || !durable {
		return err
	}
	return d.syncNames(path.Dir(name))
}

// syncNames syncs the entries of a directory.
func (d *directory) syncNames(dirName string) error {
	dir, err := d.root.Open(dirName)
	if err != nil {
		return err
	}
	return errors.Join(d.sync(dir), dir.Close())
}

// syncParent makes a new directory itself durable. If this user cannot read the parent, a power
// failure within seconds may remove the directory, and tokens then restart from the clock.
func (d *directory) syncParent() {
	if parent, err := os.Open(filepath.Dir(d.path)); err == nil {
		_ = d.sync(parent)
		_ = parent.Close()
	}
}
