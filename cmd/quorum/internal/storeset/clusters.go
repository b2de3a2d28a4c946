//go:build !noclusters

package storeset

import (
	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/consulstore"
	"github.com/quorumlock/quorum/stores/etcdstore"
	"github.com/quorumlock/quorum/stores/kubestore"
)

func init() {
	clusterOpeners = []quorum.Opener{consulstore.Opener(), etcdstore.Opener(), kubestore.Opener()}
}
