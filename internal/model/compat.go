package model

// Former type names, which released modules use.
type (
	Name     = KeyState
	Standing = VotingState
	Tomb     = Tombstone
)
