package model

// NumKeys returns the number of stored keys.
func (s *Store) NumKeys() int { return len(s.keys) }
