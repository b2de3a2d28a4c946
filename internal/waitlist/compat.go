package waitlist

// Ask is the former name of [Request], which released modules use.
type Ask = Request
