package clock

// System returns the default clock for locks. On Windows it is Go's monotonic clock, which reads the
// interrupt time and so includes sleep and hibernation.
func System() Clock { return process }

// Machine returns a clock shared by all processes on the machine. On Windows it falls back to
// [System], which is not shared.
func Machine() Clock { return process }

var process = Go()
