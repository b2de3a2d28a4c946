package core

// Former type names, which released modules use.
type (
	Answer     = Response
	RaiseOrder = RaiseRequest
	ServeOrder = ServeRequest
)
