package gocronmw

import "github.com/quorumlock/quorum/internal/lockstep"

const _ = lockstep.UpgradeAllQuorumModules1 // if undefined: go get github.com/quorumlock/quorum/...@latest
