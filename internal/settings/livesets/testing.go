package livesets

import "github.com/quorumlock/quorum"

// TestOptions are added to the Lockers that package config opens, so that tests in any module can
// run them on a fake clock.
var TestOptions []quorum.Option
