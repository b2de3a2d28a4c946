//go:build !linux && !darwin

package filestore

import "github.com/quorumlock/quorum/internal/storekit/platform"

// thisMachine returns [quorum.ErrUnsupported]. On these systems, the standard library has no
// system-wide monotonic clock that includes suspend time.
func thisMachine() (*machine, error) {
	_, err := platform.BootID()
	return nil, err
}
