package core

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
