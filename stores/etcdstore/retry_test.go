package etcdstore

import (
	"context"
	"errors"
	"math"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// response is the scripted result of one attempt. The last one of a script repeats.
type response struct {
	after     time.Duration
	committed bool
	err       error
}

var noResponse = response{after: time.Hour}

// scripted runs f in fake time, with a timeout of one second and a sender that follows a script. It
// returns the number of attempts. The store's client never connects.
func scripted(t *testing.T, members int, script []response, f func(context.Context, *Store, sender[bool])) int {
	t.Helper()
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{"unix:a", "unix:b", "unix:c"}[:members], Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	s, err := New("a", client)
	if err != nil {
		t.Fatal(err)
	}
	s.reconnected.Store(math.MaxInt64)
	var attempts atomic.Int64
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		f(ctx, s, func(ctx context.Context) (bool, error) {
			r := script[min(int(attempts.Add(1)), len(script))-1]
			select {
			case <-time.After(r.after):
				return r.committed, r.err
			case <-ctx.Done():
				return false, ctx.Err()
			}
		})
	})
	if !s.hedges.TryAcquire(maxHedges) {
		t.Error("a copy still counts as in flight")
	}
	return int(attempts.Load())
}

func TestHedgedWriteReportsCopiesWithoutAResponse(t *testing.T) {
	commit, conflict := response{committed: true}, response{}
	slowCommit := response{after: 500 * time.Millisecond, committed: true}
	stopped, timeout := response{err: rpctypes.ErrStopped}, response{err: context.DeadlineExceeded}
	for name, tc := range map[string]struct {
		members  int
		script   []response
		want     response
		stray    bool
		attempts int
	}{
		"prompt commit":                {3, []response{commit}, commit, false, 1},
		"prompt conflict":              {3, []response{conflict}, conflict, false, 1},
		"single endpoint":              {1, []response{slowCommit}, commit, false, 1},
		"frozen member":                {3, []response{noResponse, noResponse, commit}, commit, true, 3},
		"all members frozen":           {3, []response{noResponse}, timeout, true, maxCopies},
		"member stops":                 {3, []response{stopped, commit}, commit, true, 2},
		"member is removed":            {3, []response{{err: rpctypes.Error(status.Error(codes.Unknown, "raft: stopped"))}, commit}, commit, true, 2},
		"member stops, copy conflicts": {3, []response{stopped, conflict}, conflict, true, 2},
		"no response, copy conflicts":  {3, []response{noResponse, conflict}, conflict, true, 2},
		"slow commit, copy rejected":   {3, []response{slowCommit, {err: rpctypes.ErrNoLeader}}, commit, false, 2},
		"no response, copy rejected":   {3, []response{noResponse, {err: rpctypes.ErrNoLeader}}, timeout, true, 2},
		"quota exceeded":               {3, []response{{err: rpctypes.ErrNoSpace}}, response{err: rpctypes.ErrNoSpace}, true, 1},
	} {
		attempts := scripted(t, tc.members, tc.script, func(ctx context.Context, s *Store, send sender[bool]) {
			committed, stray, err := hedge(ctx, s, send)
			if committed != tc.want.committed || stray != tc.stray || !errors.Is(err, tc.want.err) {
				t.Errorf("%s: %v, stray %v, %v; want %v, %v, %v", name, committed, stray, err, tc.want.committed, tc.stray, tc.want.err)
			}
		})
		if attempts != tc.attempts {
			t.Errorf("%s: %d attempts, want %d", name, attempts, tc.attempts)
		}
	}
}

func TestWriteIsRetriedOnlyAfterRejection(t *testing.T) {
	commit, leaderless, overloaded := response{committed: true}, response{err: rpctypes.ErrNoLeader}, response{err: rpctypes.ErrTooManyRequests}
	for name, tc := range map[string]struct {
		script   []response
		want     error
		attempts int
	}{
		"isolated member":    {[]response{leaderless, commit}, nil, 2},
		"election":           {[]response{leaderless, leaderless, leaderless, leaderless, commit}, nil, 5},
		"no majority":        {[]response{leaderless}, rpctypes.ErrNoLeader, 27},
		"overloaded member":  {[]response{overloaded, commit}, nil, 2},
		"overloaded cluster": {[]response{overloaded}, rpctypes.ErrTooManyRequests, 3},
		"unknown outcome":    {[]response{{err: rpctypes.ErrTimeout}}, rpctypes.ErrTimeout, 1},
	} {
		attempts := scripted(t, 3, tc.script, func(ctx context.Context, s *Store, send sender[bool]) {
			if _, err := retryRejected(ctx, s.endpointCount(), send); !errors.Is(err, tc.want) {
				t.Errorf("%s: %v, want %v", name, err, tc.want)
			}
		})
		if attempts != tc.attempts {
			t.Errorf("%s: %d attempts, want %d", name, attempts, tc.attempts)
		}
	}
}

func TestRequestAfterIdlePeriodIsRepeatedWithoutAResponse(t *testing.T) {
	commit, timeout := response{committed: true}, response{err: context.DeadlineExceeded}
	reset := response{err: status.Error(codes.Unavailable, "connection reset by peer")}
	for name, tc := range map[string]struct {
		script   []response
		want     response
		stray    bool
		attempts int
	}{
		"distant server":      {[]response{{after: 450 * time.Millisecond, committed: true}}, commit, false, 1},
		"slow server":         {[]response{{after: 900 * time.Millisecond, committed: true}}, commit, true, 2},
		"dropped connection":  {[]response{noResponse, commit}, commit, true, 2},
		"connection is reset": {[]response{reset, commit}, commit, true, 2},
		"frozen server":       {[]response{noResponse}, timeout, true, 2},
	} {
		attempts := scripted(t, 1, tc.script, func(ctx context.Context, s *Store, send sender[bool]) {
			s.noteResponse()
			time.Sleep(idleAfter + time.Second)
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
			defer cancel()
			committed, stray, err := hedge(ctx, s, send)
			if committed != tc.want.committed || stray != tc.stray || !errors.Is(err, tc.want.err) {
				t.Errorf("%s: %v, stray %v, %v; want %v, %v, %v", name, committed, stray, err, tc.want.committed, tc.stray, tc.want.err)
			}
			if idle := s.idle(); idle != (err != nil) {
				t.Errorf("%s: idle = %v after the result %v", name, idle, err)
			}
		})
		if attempts != tc.attempts {
			t.Errorf("%s: %d attempts, want %d", name, attempts, tc.attempts)
		}
	}
}
