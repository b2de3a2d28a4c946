package kvstore

import (
	"encoding/binary"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// codec encodes or decodes fields, so that one description of a format serves both directions.
// Numbers are varints as in package encoding/binary, and strings and lists start with their length.
// Encoding only reads the fields. Decoding accepts only what encoding can produce.
type codec struct {
	data     []byte // the output, or the remaining input
	decoding bool
	failed   bool // the input is invalid; all further fields are zero
}

func (c *codec) reject() { c.data, c.failed = nil, true }

// number writes n, or reads a number that must not exceed limit. It returns the number.
func (c *codec) number(n, limit uint64) uint64 {
	if !c.decoding {
		c.data = binary.AppendUvarint(c.data, n)
		return n
	}
	n, size := binary.Uvarint(c.data)
	padded := size > 1 && c.data[size-1] == 0 // not the shortest encoding of n
	if size <= 0 || n > limit || padded {
		c.reject()
		return 0
	}
	c.data = c.data[size:]
	return n
}

// take consumes n bytes of the input.
func (c *codec) take(n uint64) []byte {
	if n > uint64(len(c.data)) {
		c.reject()
		return nil
	}
	taken := c.data[:n]
	c.data = c.data[n:]
	return taken
}

func (c *codec) constant(n uint64) {
	if c.number(n, n) != n {
		c.reject()
	}
}

// optional reports whether an appended field follows. Its tag distinguishes it from other appended
// fields, so that any of them can be absent. set tells an encoder whether the field has a value.
func (c *codec) optional(tag byte, set bool) bool {
	if c.decoding {
		set = len(c.data) > 0 && c.data[0] == tag
	}
	if set {
		c.constant(uint64(tag))
	}
	return set
}

// flags stores booleans in one number, starting at the lowest bit.
func (c *codec) flags(all ...*bool) {
	var bits uint64
	for i, p := range all {
		if *p {
			bits |= 1 << i
		}
	}
	bits = c.number(bits, 1<<len(all)-1)
	if c.decoding {
		for i, p := range all {
			*p = bits>>i&1 == 1
		}
	}
}

func (c *codec) text(p *string) {
	if n := c.number(uint64(len(*p)), MaxItemSize); c.decoding {
		*p = string(c.take(n))
	} else {
		c.data = append(c.data, *p...)
	}
}

func (c *codec) id(p *core.ID) {
	if c.decoding {
		copy(p[:], c.take(uint64(len(p))))
	} else {
		c.data = append(c.data, p[:]...)
	}
}

func enum[T ~uint8](c *codec, p *T, highest T) {
	if n := c.number(uint64(*p), uint64(highest)); c.decoding {
		*p = T(n)
	}
}

func unsigned[T ~uint32 | ~uint64](c *codec, p *T) {
	if n := c.number(uint64(*p), uint64(^T(0))); c.decoding {
		*p = T(n)
	}
}

// integer stores the difference from origin in zigzag encoding. An overflow cancels out.
func integer[T ~int64](c *codec, p *T, origin T) {
	d := int64(*p - origin)
	if n := c.number(uint64(d<<1^d>>63), 1<<64-1); c.decoding {
		*p = origin + T(int64(n>>1)^-int64(n&1))
	}
}

// list stores a slice whose elements each contain an ID, which bounds the allocation.
func list[T any](c *codec, p *[]T, element func(*T)) {
	if n := c.number(uint64(len(*p)), uint64(len(c.data)/len(core.ID{}))); c.decoding && n > 0 {
		*p = make([]T, n)
	}
	for i := range *p {
		element(&(*p)[i])
	}
}
