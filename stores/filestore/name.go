package filestore

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/quorumlock/quorum/internal/protocol/model"
)

// A key's file is named after the key's SHA-256 hash, which is a valid file name even on a
// case-insensitive file system. It is stored in one of 256 shard directories. Its suffix is the
// Life of the store's epoch, which changes with each boot.
//
// If a key has no file in the current epoch, the previous epoch's file shows how the last lease
// ended. That file is ignored if a power failure has corrupted it.

// storedName is a key's state and its location.
type storedName struct {
	Key  string
	Name model.KeyState

	path         string   // of its file in the current epoch, relative to the directory
	previousPath string   // of the previous epoch's file, if Name was read from there
	file         *os.File // nil if there is none in the current epoch
	at           int      // offset of the value in the file
	value        []byte   // the value in the file
}

func fileOf(key string, epoch model.Time) string {
	sum := sha256.Sum256([]byte(key))
	hash := hex.EncodeToString(sum[:])
	return hash[:2] + "/" + hash[2:] + "." + strconv.FormatInt(int64(epoch), 10)
}

// epochOf returns the epoch of a file, or false if it is not a key file.
func epochOf(base string) (model.Time, bool) {
	hash, suffix, _ := strings.Cut(base, ".")
	epoch, err := strconv.ParseInt(suffix, 10, 64)
	return model.Time(epoch), err == nil && len(hash) == 2*sha256.Size-2 && isHex(hash)
}

func isHex(s string) bool { return strings.Trim(s, "0123456789abcdef") == "" }

// loadName reads a key's state.
func (d *directory) loadName(key string, r *record, now model.Time) (*storedName, error) {
	path := fileOf(key, r.Life)
	n, err := d.readName(path)
	if errors.Is(err, fs.ErrNotExist) {
		return d.loadPreviousEpoch(key, path, r, now), nil
	}
	if err == nil && n.Key != key {
		n.close()
		err = fmt.Errorf("%w: the file belongs to a different key", errDamaged)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read file %s of key %q: %w; the key's holder is unknown. "+
			"If the file cannot be repaired, remove %s: the store treats that as data loss and is quarantined for MaxTTL",
			filepath.Join(d.path, path), key, err, filepath.Join(d.path, recordName))
	}
	return n, nil
}

// loadPreviousEpoch returns the state of a key that has no file in the current epoch.
func (d *directory) loadPreviousEpoch(key, path string, r *record, now model.Time) *storedName {
	if r.Before != 0 {
		older := fileOf(key, r.Before)
		if n, err := d.readName(older); err == nil {
			n.close()
			if n.Key == key {
				n.Name.Void(&r.Record, now)
				return &storedName{Key: key, Name: n.Name, path: path, previousPath: older}
			}
		}
	}
	return &storedName{Key: key, path: path}
}

// readName reads a key's file and leaves it open.
func (d *directory) readName(path string) (*storedName, error) {
	f, text, err := d.read(path)
	if err != nil {
		return nil, err
	}
	n := &storedName{path: path, file: f}
	if n.value, n.at, err = openCell(text); err == nil {
		if err = json.Unmarshal(n.value, n); err == nil {
			return n, nil
		}
		err = fmt.Errorf("%w: %w", errDamaged, err)
	}
	n.close()
	return nil, err
}

func (n *storedName) close() {
	if n.file != nil {
		_ = n.file.Close()
	}
}

// writeName stores a key's state. touched is false only if nothing was changed.
func (d *directory) writeName(n *storedName) (touched bool, err error) {
	if n.empty() {
		if n.file == nil {
			return false, nil
		}
		return true, d.root.Remove(n.path)
	}
	value, err := json.Marshal(n)
	switch {
	case err != nil:
		return false, err
	case n.file == nil:
		return d.createName(n, newCell(value))
	case bytes.Equal(value, n.value):
		return false, nil
	}
	return overwrite(n.file, n.at, len(n.value), value)
}

func (n *storedName) empty() bool {
	return !n.Name.Known && n.Name.Last == 0 && len(n.Name.Votes)+len(n.Name.Tombs)+len(n.Name.Forced) == 0
}

// createName creates a key's file, and its shard directory if necessary.
func (d *directory) createName(n *storedName, text []byte) (touched bool, err error) {
	err = d.replaceFile(n.path, text, false)
	if errors.Is(err, fs.ErrNotExist) {
		if err = d.makeShard(n.path[:2]); err == nil {
			err = d.replaceFile(n.path, text, false)
		}
	}
	if err != nil {
		return false, err
	}
	if n.previousPath != "" {
		_ = d.root.Remove(n.previousPath) // if that fails the sweep removes it
	}
	return true, nil
}

func (d *directory) makeShard(shard string) error {
	mode := d.mode | d.mode>>2&0o110 // adds execute permission wherever there is read permission
	err := d.root.Mkdir(shard, mode)
	if err != nil || d.group < 0 {
		return err
	}
	return errors.Join(d.root.Chown(shard, -1, d.group), d.root.Chmod(shard, mode))
}
