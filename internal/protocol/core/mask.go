package core

import "math/bits"

// Mask selects some members of a set of stores. Bit i stands for member i.
type Mask uint32

// MaxMembers is the largest number of members of a set. The table of a [Rule] has an entry
// for each of their subsets: 8 KiB for 16 members. Larger sets can be nested.
const MaxMembers = 16

// Full returns the mask of the first n members.
func Full(n int) Mask { return Mask(1)<<n - 1 }

// Has reports whether member i is in s.
func (s Mask) Has(i int) bool { return s>>i&1 == 1 }

// With returns s with member i added.
func (s Mask) With(i int) Mask { return s | 1<<i }

// Without returns s with member i removed.
func (s Mask) Without(i int) Mask { return s &^ (1 << i) }

// Len returns the number of members in s.
func (s Mask) Len() int { return bits.OnesCount32(uint32(s)) }

// All iterates over the members in s, in ascending order.
func (s Mask) All() func(yield func(int) bool) {
	return func(yield func(int) bool) {
		for rest := s; rest != 0; rest &= rest - 1 {
			if !yield(bits.TrailingZeros32(uint32(rest))) {
				return
			}
		}
	}
}

// MaskWhere returns the stores with an index below n that satisfy a condition.
func MaskWhere(n int, condition func(store int) bool) (stores Mask) {
	for i := range n {
		if condition(i) {
			stores = stores.With(i)
		}
	}
	return stores
}

// MaskOf is like [MaskWhere] for a slice that has an element for each store.
func MaskOf[T any](byStore []T, condition func(T) bool) Mask {
	return MaskWhere(len(byStore), func(i int) bool { return condition(byStore[i]) })
}
