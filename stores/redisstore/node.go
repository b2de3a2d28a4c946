package redisstore

import (
	"hash/crc32"
	"sync/atomic"

	"github.com/redis/go-redis/v9"
)

// node is a standalone server or one primary of a cluster.
type node struct {
	store   *Store
	client  redis.UniversalClient
	batcher batcher
	records recordBatcher

	lastUsed atomic.Pointer[scriptSet] // the most recently used entry of scripts, usually the only one
	loading  chan struct{}             // a lock for scripts that callers can stop waiting for
	scripts  map[setID]*scriptSet
	warmed   bool // see warmUp; guarded by loading

	persistence atomic.Pointer[persistence] // nil before the first request for a value
}

func (s *Store) newNode(client redis.UniversalClient) *node {
	n := &node{
		store: s, client: client, batcher: batcher{
			client: client, replicas: s.replicas, replicaWait: s.replicaWait, onDone: s.onDone, wake: make(chan bool, 2*maxWorkers),
		},
		loading: make(chan struct{}, 1), scripts: make(map[setID]*scriptSet),
	}
	n.records = recordBatcher{Send: n.sendLane, Lanes: recordLanes, MaxSize: maxPipeline, Size: func(cmds []*redis.Cmd) int { return len(cmds) }}
	n.batcher.trust.note(nil) // saves the first call a connection test
	return n
}

// partition is a group of keys that share a hash tag, a slot and a record. A single server has one
// partition, and a cluster has partitionCount.
type partition struct {
	tag    string // including the braces
	record any    // the record's key: a string, boxed once for all commands
}

func newPartition(name string) partition { return partition{"{" + name + "}", "{" + name + "}:record"} }

// partitionCount is the number of partitions in a cluster. A script can access only one slot, so
// spreading locks over nodes takes many records. The number must never change, because all clients
// must map a name to the same partition.
const partitionCount = 1024

// partitionOf returns the partition of a name.
func (s *Store) partitionOf(key string) *partition {
	if s.cluster == nil {
		return &s.partitions[0]
	}
	return &s.partitions[crc32.ChecksumIEEE([]byte(key))%uint32(len(s.partitions))]
}

// serverID identifies the server that responded, so that duplicate servers are detected. It is
// the run ID, if there is one, or the permanent IDs of all nodes of a cluster.
func (s *Store) serverID(scripts *scriptSet) string {
	switch {
	case s.cluster != nil:
		return *s.nodeIDs.Load()
	case s.isPlaceholder(scripts.runID), scripts.runID == miniredisRunID:
		return ""
	}
	return scripts.runID
}
