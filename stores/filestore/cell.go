package filestore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
)

// A process can be killed in the middle of a write. If that left half of a new vote on top of the old one, no process
// could use the lock again.
//
// A cell is a file that holds one value. It is overwritten in place, and other processes see
// either the old or the new value, even if the writer is killed. Its header is:
//
//	0   8  magic and version
//	8   4  offset of the value
//	12  4  length of the value
//	16  4  checksum of the value
//	20  4  checksum of the preceding 20 bytes
//
// A new value is written next to the old one, and a single header write then switches to it. The
// kernel completes a write within one page even if the process is killed, so a wrong checksum
// indicates corruption rather than a partial write, and is an error.
//
// Renaming a new file over the old one would also work, but ext4 then starts writeback during the
// call, which takes 376 µs instead of 4.
//
// After a power failure a file may contain anything; record.go explains why that is safe.
const (
	cellMagic  = "quorum1\n"
	headerSize = 24
	maxCell    = 64 << 20
)

var errDamaged = errors.New("damaged")

// checksum builds its table on first use, so that programs without a file store do not pay for it.
func checksum(text []byte) uint32 { return crc32.Checksum(text, crc32.MakeTable(crc32.Castagnoli)) }

// sealCell returns the header of a cell whose value begins at the given offset.
func sealCell(value []byte, at int) []byte {
	h := make([]byte, 0, headerSize)
	h = append(h, cellMagic...)
	h = binary.LittleEndian.AppendUint32(h, uint32(at))
	h = binary.LittleEndian.AppendUint32(h, uint32(len(value)))
	h = binary.LittleEndian.AppendUint32(h, checksum(value))
	return binary.LittleEndian.AppendUint32(h, checksum(h))
}

// newCell returns the contents of a cell that was never overwritten.
func newCell(value []byte) []byte { return append(sealCell(value, headerSize), value...) }

// openCell returns the value in the contents of a cell, and the offset at which
// it begins.
func openCell(text []byte) (value []byte, at int, err error) {
	if len(text) < headerSize {
		return nil, 0, fmt.Errorf("%w: %d bytes is shorter than the header", errDamaged, len(text))
	}
	field := func(i int) uint32 { return binary.LittleEndian.Uint32(text[i:]) }
	switch {
	case string(text[:8]) != cellMagic:
		return nil, 0, fmt.Errorf("%w: unknown magic number or version", errDamaged)
	case checksum(text[:20]) != field(20):
		return nil, 0, fmt.Errorf("%w: header checksum mismatch", errDamaged)
	}
	from, to := uint64(field(8)), uint64(field(8))+uint64(field(12))
	if from < headerSize || to > uint64(len(text)) {
		return nil, 0, fmt.Errorf("%w: the value extends beyond the file's %d bytes", errDamaged, len(text))
	}
	value = text[from:to]
	if checksum(value) != field(16) {
		return nil, 0, fmt.Errorf("%w: value checksum mismatch", errDamaged)
	}
	return value, int(from), nil
}

// overwrite replaces the value of a cell, given the offset and size of its current value.
// committed is false only if the old value is certainly still in effect.
func overwrite(f io.WriterAt, at, size int, value []byte) (committed bool, err error) {
	to := headerSize
	if headerSize+len(value) > at {
		to = at + size
	}
	if _, err := f.WriteAt(value, int64(to)); err != nil {
		return false, err
	}
	_, err = f.WriteAt(sealCell(value, to), 0)
	return true, err
}
