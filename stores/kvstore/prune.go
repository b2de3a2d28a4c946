package kvstore

// pruneSample is the number of records that one call of prune examines.
const pruneSample = 16

// prune deletes some forgotten records if there are at least maxCached. Calling it before each insertion keeps
// the map's size proportional to its current records. It does not scan them all, because all may still be current.
func prune[V any](records map[string]V, forgotten func(V) bool) {
	if len(records) < maxCached {
		return
	}
	examined := 0
	for key, record := range records { // starts at a random one
		if forgotten(record) {
			delete(records, key)
		}
		examined++
		if examined == pruneSample {
			return
		}
	}
}
