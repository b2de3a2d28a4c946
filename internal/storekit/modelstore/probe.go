package modelstore

import (
	"errors"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

// ErrDiskFull is how a store in a local file rejects the write probe if its disk is full. The probe
// itself could succeed, because only a new key needs space.
var ErrDiskFull = request.Classify(errors.New("no disk space is left, so new keys cannot be locked; free some space"), quorum.ErrNotWritable)
