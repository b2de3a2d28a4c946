package redisstore

import (
	"errors"
	"fmt"
	"testing"

	"github.com/quorumlock/quorum"
)

func TestSilentReplicaCountsOnlyTowardTheMinimum(t *testing.T) {
	for name, tc := range map[string]struct {
		lags []int // in seconds
		want error
	}{
		"dead connection of a reconnected replica": {[]int{0, 12, 1}, nil},
		"one slow replica":                         {[]int{5}, nil},
		"three working replicas":                   {[]int{0, 1, 1}, quorum.ErrUnsupported},
	} {
		info := "role:master\r\n"
		for i, lag := range tc.lags {
			info += fmt.Sprintf("slave%d:ip=192.0.2.1,port=6379,state=online,offset=14,lag=%d\r\n", i, lag)
		}
		s := &Store{replicas: 1}
		if err := s.checkMajority(parseReplication(info, nil)); !errors.Is(err, tc.want) {
			t.Errorf("%s: got %v, want %v", name, err, tc.want)
		}
	}
}
