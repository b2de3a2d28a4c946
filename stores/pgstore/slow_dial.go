package pgstore

import (
	"context"
	"database/sql"
	"errors"
	"time"
)

// request is like [sql.DB.Conn], but a dial continues after its request has been overtaken, as in a pgx pool.
// Otherwise a pool with slow handshakes would never grow.
func (d sqlDB) request(ctx context.Context) (*sql.Conn, error) {
	if d.db.Stats().Idle > 0 {
		return d.db.Conn(ctx)
	}
	var c *sql.Conn
	var err error
	dialing, cancel := withDeadlineOnly(ctx)
	done, left := make(chan struct{}), make(chan struct{})
	go func() { // exits before request returns, or at most connectLimit later if the driver obeys its context
		defer cancel()
		c, err = d.db.Conn(dialing)
		select {
		case done <- struct{}{}:
		case <-left:
			if err == nil {
				_ = c.Close() // returns it to the pool
			}
		}
	}()
	select {
	case <-done:
		if deadline, ok := ctx.Deadline(); ok && !time.Now().Before(deadline) {
			<-ctx.Done() // its timer is about to fire, and callers classify the error by it
		}
		return c, err
	case <-ctx.Done():
	}
	if errors.Is(context.Cause(ctx), errOvertaken) {
		time.AfterFunc(connectLimit, cancel)
		close(left)
		return nil, ctx.Err()
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		cancel()
	}
	<-done
	return c, err
}

// withDeadlineOnly returns a context that has the values and deadline of ctx, but is not canceled with it.
func withDeadlineOnly(ctx context.Context) (context.Context, context.CancelFunc) {
	if deadline, ok := ctx.Deadline(); ok {
		return context.WithDeadline(context.WithoutCancel(ctx), deadline)
	}
	return context.WithCancel(context.WithoutCancel(ctx))
}
