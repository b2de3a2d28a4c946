package core

// Former type names, which released modules use.
type (
	Answer     = Response
	RaiseOrder = RaiseRequest
	ServeOrder = ServeRequest
	Set        = Mask
	Sets       = Fingerprints
)

// SetsOf is the former name of [FingerprintsOf], which released modules use.
func SetsOf(fingerprints ...Fingerprint) Fingerprints { return FingerprintsOf(fingerprints...) }
