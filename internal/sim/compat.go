package sim

// Former type names, which released modules use.
type (
	What  = EventKind
	World = Simulation
)
