package mysqlstore

import "github.com/quorumlock/quorum/internal/lockstep"

const _ = lockstep.UpgradeAllQuorumModules2 // if undefined: go get github.com/quorumlock/quorum/...@latest
