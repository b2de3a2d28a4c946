package pgstore

import (
	"context"
	"errors"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/quorumlock/quorum"
)

// fakePooler is a database that accepts every statement and delivers no notification. It works in virtual time.
type fakePooler struct{ database }

func (fakePooler) conn(context.Context) (conn, error) { return acceptingConn{}, nil }
func (fakePooler) stats() (idle, busy int)            { return 0, 0 }

func (fakePooler) listener(ctx context.Context) (*pgx.Conn, func(), error) {
	config, err := pgx.ParseConfig("host=127.0.0.1 sslmode=disable target_session_attrs=any")
	if err != nil {
		return nil, nil, err
	}
	config.DialFunc = func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		go serveAsProxy(server) // ends when client is closed
		return client, nil
	}
	return dial(ctx, config)
}

// serveAsProxy reports one row for each query, which is how subscribe recognizes a proxy.
func serveAsProxy(c net.Conn) {
	defer c.Close()
	backend := pgproto3.NewBackend(c, c)
	if _, err := backend.ReceiveStartupMessage(); err != nil {
		return
	}
	backend.Send(&pgproto3.AuthenticationOk{})
	backend.Send(&pgproto3.ParameterStatus{Name: "standard_conforming_strings", Value: "on"})
	backend.Send(&pgproto3.ParameterStatus{Name: "client_encoding", Value: "UTF8"})
	for {
		backend.Send(&pgproto3.ReadyForQuery{TxStatus: 'I'})
		if err := backend.Flush(); err != nil {
			return
		}
		if _, err := backend.Receive(); err != nil {
			return
		}
		backend.Send(&pgproto3.CommandComplete{CommandTag: []byte("SELECT 1")})
	}
}

type acceptingConn struct{ conn }

func (acceptingConn) row(context.Context, query) error { return nil }
func (acceptingConn) done()                            {}

// A wake and the end of a watch both make waiters poll. They need one early poll to speed up, but a second one
// would take the turn of a legacy waiter.
func TestOnlyARepeatedLossOfNotificationsIsReportedLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Store{db: fakePooler{}, limits: quorum.Limits{Watches: true}}
		s.SkipRetestPause()
		for i, want := range [][]time.Duration{
			{firstPatience, listenLimit},
			{listenLimit},
			{retestPause + listenLimit},
		} {
			began := time.Now()
			var polls []time.Duration
			poll := func() { polls = append(polls, time.Since(began)) }
			err := s.Watch(t.Context(), quorum.Request{Key: "k"}, func(quorum.Wake) { poll() })
			poll()
			if !errors.Is(err, errNotDelivered) || !slices.Equal(polls, want) {
				t.Errorf("watch %d = %v with polls after %v, want a lost notification with polls after %v", i, err, polls, want)
			}
		}
	})
}

func TestCanceledWatchStopsWaitingForAnOverdueNotification(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Store{db: fakePooler{}, limits: quorum.Limits{Watches: true}}
		s.SkipRetestPause()
		const limit = 2 * laterPatience
		for i, wantAdvice := range []error{nil, errNotDelivered} {
			began := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			err := s.Watch(ctx, quorum.Request{Key: "k"}, func(quorum.Wake) {})
			cancel()
			if took := time.Since(began); err != nil || took != limit {
				t.Errorf("watch %d = %v after %v, want nil after %v", i, err, took, limit)
			}
			if _, advice := s.MissesNotifications(""); !errors.Is(advice, wantAdvice) {
				t.Errorf("advice after watch %d = %v, want %v", i, advice, wantAdvice)
			}
		}
		began := time.Now()
		s.delivery.awaitRetest(t.Context())
		if took := time.Since(began); took != retestPause {
			t.Errorf("the next test is due after %v, want %v", took, retestPause)
		}
	})
}
