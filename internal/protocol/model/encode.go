package model

import "encoding/binary"

// AppendBinary appends an encoding of r. Records have the same encoding if and only if they are
// equal. The encoding is for comparing and hashing simulated states, not for storage.
func (r *Record) AppendBinary(b []byte) ([]byte, error) {
	b = append(b, byte(r.Standing), flag(r.Lost), r.Serving)
	for _, set := range r.Serves {
		b = binary.BigEndian.AppendUint64(b, set)
	}
	b = appendString(b, r.Member)
	b = appendString(b, r.Run)
	for _, n := range []int64{int64(r.End), r.Base, r.Step, int64(r.Moved)} {
		b = binary.AppendVarint(b, n)
	}
	return b, nil
}

// AppendBinary appends an encoding of k. KeyStates have the same encoding if and only if they are equal.
func (k *KeyState) AppendBinary(b []byte) ([]byte, error) {
	b = append(b, flag(k.Known)|flag(k.Writer)<<1, byte(k.Last))
	b = binary.AppendVarint(b, k.Counter)
	b = binary.AppendVarint(b, int64(k.Keep))
	b = binary.AppendUvarint(b, uint64(len(k.Votes)))
	for i := range k.Votes {
		v := &k.Votes[i]
		b = append(b, v.Owner.ID[:]...)
		b = binary.AppendUvarint(b, uint64(v.Owner.Attempt))
		b = append(b, byte(v.Mode))
		b = binary.AppendVarint(b, v.Token)
		b = binary.AppendVarint(b, int64(v.Since))
		b = binary.AppendVarint(b, int64(v.Until))
		b = appendString(b, v.Label)
	}
	b = binary.AppendUvarint(b, uint64(len(k.Tombs)))
	for i := range k.Tombs {
		t := &k.Tombs[i]
		b = append(b, t.ID[:]...)
		b = binary.AppendUvarint(b, uint64(t.Attempt))
		b = binary.AppendVarint(b, int64(t.Until))
	}
	b = binary.AppendUvarint(b, uint64(len(k.Forced)))
	for i := range k.Forced {
		f := &k.Forced[i]
		b = append(b, f.ID[:]...)
		b = appendString(b, f.Label)
		b = binary.AppendVarint(b, int64(f.Until))
	}
	b = binary.AppendUvarint(b, uint64(len(k.Queue)))
	for i := range k.Queue {
		e := &k.Queue[i]
		b = append(b, e.Owner.ID[:]...)
		b = binary.AppendUvarint(b, uint64(e.Owner.Attempt))
		b = append(b, byte(e.Mode))
		for _, v := range []int64{e.Ticket, int64(e.Until), int64(e.Claim), int64(e.Turn)} {
			b = binary.AppendVarint(b, v)
		}
	}
	return b, nil
}

// AppendBinary appends an encoding of s.
func (s *Store) AppendBinary(b []byte) ([]byte, error) {
	b, _ = s.Record.AppendBinary(appendString(b, s.Server))
	for i := range s.keys {
		b, _ = s.keys[i].state.AppendBinary(appendString(b, s.keys[i].key))
	}
	return b, nil
}

func flag(set bool) byte {
	if set {
		return 1
	}
	return 0
}

func appendString(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}
