//go:build linux

package pgstore_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/soak"
	"github.com/quorumlock/quorum/stores/pgstore"
)

// Each period uses new keys, whose rows are idle in the next one. Rows that are still in
// use sort before them, so cleanup must not always start at the first key.
func TestTableSizeStaysBounded(t *testing.T) {
	for name, goroutines := range map[string]int{"128 goroutines": 128, "short-lived clients": 1, "general functions": 128} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, schema, p := fresh(t)
			stopClock(t, p, schema)
			if name == "general functions" {
				dropFastPaths(t, p, schema)
			}
			run(t, p, fmt.Sprintf("insert into %s.lock (name, keep) select ('busy' || i)::bytea, 1::bigint << 62 from generate_series(1, 600) i", schema))
			keys := soak.Pick(256, 2048)
			var rows []int
			for range 6 {
				advance(t, p, schema, 15*time.Minute)
				if _, err := s.ReadStep(t.Context(), newRequest("", quorum.Owner{})); err != nil {
					t.Fatal(err)
				}
				for range keys / goroutines {
					if goroutines == 1 {
						s = withoutSetup(t, p, schema)
					}
					useNewKeys(t, s, goroutines, 1)
				}
				run(t, p, fmt.Sprintf("vacuum %s.lock", schema))
				rows = append(rows, one[int](t, p, fmt.Sprintf("select count(*) from %s.lock where known", schema)))
			}
			t.Logf("rows after each period of %d keys: %v", keys, rows)
			if rows[5] < keys || min(rows[3], rows[4], rows[5]) > 2*keys {
				t.Errorf("want between %d and %d rows", keys, 2*keys)
			}
		})
	}
}

func TestMissingDeletePermissionIsReported(t *testing.T) {
	_, schema, p := fresh(t)
	s := store(t, pool(t, limitedUser(t, p, schema)), pgstore.Schema(schema))
	run(t, p, fmt.Sprintf("revoke delete on %[1]s.lock from %[1]s", schema))
	useNewKeys(t, s, 1, 40)
	if advice := fmt.Sprint(s.Advice()); !strings.Contains(advice, "grant DELETE") {
		t.Errorf("Advice = %s, want a warning about DELETE", advice)
	}
}

// Cleanup can delete a row that another client inserted, after ask has seen the conflict
// and before it locks the row.
func TestVoteIsStoredAlthoughItsRowVanishes(t *testing.T) {
	s, schema, p := fresh(t)
	mutate(t, p, schema, "ask", "made := found;", fmt.Sprintf("delete from %s.lock where name = p_name and not p_lock;", schema))
	reader := newRequest("k", owner())
	reader.Mode = quorum.ModeShared
	mustAcquire(t, s, reader)
	_, err := s.Acquire(t.Context(), newRequest("k", owner()))
	wantOutcome(t, err, quorum.OutcomeContended)
}

func TestSweepDoesNotScanTheWholeTable(t *testing.T) {
	s, schema, p := fresh(t)
	run(t, p, fmt.Sprintf("insert into %s.lock (name) select i::text::bytea from generate_series(1, 10000) i", schema))
	plan := one[string](t, p, "explain (format yaml) "+s.SweepStatement())
	if !strings.Contains(plan, "Tid Range Scan") || !strings.Contains(plan, "lock_pkey") {
		t.Errorf("plan:\n%s", plan)
	}
}

// mutate changes the text of a function in a schema.
func mutate(t *testing.T, p *pgxpool.Pool, schema, function, old, replacement string) {
	t.Helper()
	text := one[string](t, p, fmt.Sprintf("select pg_get_functiondef('%s.%s'::regproc)", schema, function))
	if !strings.Contains(text, old) {
		t.Fatalf("the function %s does not contain %q", function, old)
	}
	run(t, p, strings.ReplaceAll(text, old, replacement))
}

// speed is how much faster the server's clock runs: a step lasts 50 ms, and rows are
// idle after 100 ms.
const speed = 6000

func speedUp(t *testing.T, p *pgxpool.Pool, schema string) {
	t.Helper()
	run(t, p, fmt.Sprintf(`create or replace function %[1]s.clock() returns bigint language sql volatile as $$
		select ((%[2]d + (extract(epoch from clock_timestamp()) - %[2]d) * %[3]d) * 1000000)::bigint $$`, schema, time.Now().Unix(), speed))
}

// Fifty goroutines use keys whose rows are deleted concurrently, with a step of 50 ms. No key gets
// the same token twice.
func TestTokensIncreaseDuringConcurrentCleanup(t *testing.T) {
	schema, p := newSchema(), pool(t, shared(t).URL()+"&pool_max_conns=30")
	s := store(t, p, pgstore.Schema(schema))
	speedUp(t, p, schema)
	declareNew(t, s)
	o := newOrder()
	churn(t, s, p, schema, o)
	t.Logf("%d grants, %d rows deleted", o.grants, o.dropped)
	if o.dropped < 10 || o.grants < 100 {
		t.Error("too few grants or deletions to exercise the race")
	}
	if len(o.wrong) > 0 {
		t.Errorf("tokens out of order: %s", strings.Join(o.wrong, "; "))
	}
}

// A call must hold a share lock on the record while it inserts a row. Otherwise, between reading
// the step and inserting, another client can use the key, the step can move, and the row can be
// deleted. The test moves the clock forward and back, because the slow call would otherwise detect
// its outdated step from the clock.
func TestRowIsInsertedUnderShareLock(t *testing.T) {
	const gate = 4711
	for i := range 6 {
		function, mutant := []string{"ask", "acquire_v2", "batch_v2"}[i/2], i%2 == 1
		t.Run(fmt.Sprintf("%s/mutant=%v", function, mutant), func(t *testing.T) {
			schema, p := newSchema(), pool(t, shared(t).URL())
			s := store(t, p, pgstore.Schema(schema))
			lock := "for share;"
			if mutant {
				lock = ";"
			}
			slow := brief("k", owner())
			slow.Limit = time.Minute // it blocks for the rest of the test
			caller := "p_owner"
			switch function {
			case "ask":
				dropFastPaths(t, p, schema)
			case "batch_v2":
				caller = "p_owners[1]"
			}
			mutate(t, p, schema, function, `.record for share;`, fmt.Sprintf(`.record %s
				if %s = '\x%s' then perform pg_advisory_xact_lock(%d); end if;`, lock, caller, slow.Owner.Hex(), gate))
			stopClock(t, p, schema)
			declareNew(t, s)
			held := holdLocks(t, p, fmt.Sprintf("select pg_advisory_xact_lock(%d)", gate))
			granted := make(chan quorum.Grant, 1)
			go func() {
				calls := []pgstore.TestCall{{Request: slow}}
				if function == "batch_v2" {
					calls = append(calls, pgstore.TestCall{Request: brief("second", owner())})
				}
				if s.SendBatch(t.Context(), calls); calls[0].Err != nil {
					t.Error(calls[0].Err)
				}
				granted <- calls[0].Grant
			}()
			await(t, "the slow call to block on the advisory lock", func() bool {
				return one[int](t, p, "select count(*) from pg_locks where locktype = 'advisory' and objid = $1 and not granted", int64(gate)) == 1
			})
			quick := brief("k", owner())
			token := mustAcquire(t, s, quick).Token
			mustRelease(t, s, quick)
			run(t, p, fmt.Sprintf("update %s.time set now = now + 11 * 60 * 1000000::bigint", schema))
			// The next call moves the step and deletes the row, or waits for the lock.
			other := brief("other", owner())
			if !mutant {
				other.Limit = 500 * time.Millisecond
			}
			_, err := s.Acquire(t.Context(), other)
			if mutant != (err == nil) {
				t.Errorf("advancing the step during the slow call: unexpected result %v", err)
			}
			run(t, p, fmt.Sprintf("update %s.time set now = now - 11 * 60 * 1000000::bigint", schema))
			if err := held.Rollback(t.Context()); err != nil {
				t.Fatal(err)
			}
			if g := <-granted; mutant != (g.Token <= token) {
				t.Errorf("token %d is out of sequence after %d", g.Token, token)
			}
		})
	}
}

// churn acquires keys on fifty goroutines while deleting idle rows, until both have happened often
// enough.
func churn(t *testing.T, s *pgstore.Store, p *pgxpool.Pool, schema string, o *order) {
	random := soak.NewRandom()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	var wait sync.WaitGroup
	for range 50 {
		wait.Go(func() {
			for ctx.Err() == nil && !o.enough() {
				r := brief(fmt.Sprintf("name-%d", random.IntN(60)), owner())
				before := o.highest(r.Key)
				if g, err := s.Acquire(ctx, r); err == nil {
					o.granted(r.Key, before, g.Token)
					_ = s.Release(ctx, r)
				}
			}
		})
	}
	wait.Go(func() {
		for ctx.Err() == nil && !o.enough() {
			n, err := clean(ctx, p, schema)
			if err != nil && ctx.Err() == nil {
				t.Errorf("clean: %v", err)
			}
			o.drop(n)
		}
	})
	wait.Wait()
}

// clean deletes all idle rows.
func clean(ctx context.Context, p *pgxpool.Pool, schema string) (dropped int, err error) {
	tx, err := p.Begin(ctx)
	if err != nil {
		return 0, err
	}
	defer func() { _ = tx.Rollback(context.WithoutCancel(ctx)) }()
	var step int64
	var before, after int
	if err = tx.QueryRow(ctx, fmt.Sprintf("select step from %s.record for update", schema)).Scan(&step); err != nil {
		return 0, err
	}
	count := fmt.Sprintf("select count(*) from %s.lock", schema)
	if err = tx.QueryRow(ctx, count).Scan(&before); err != nil {
		return 0, err
	}
	if _, err = tx.Exec(ctx, fmt.Sprintf("select %[1]s.clean('', 1000, $1, %[1]s.clock())", schema), step); err != nil {
		return 0, err
	}
	if err = tx.QueryRow(ctx, count).Scan(&after); err != nil {
		return 0, err
	}
	return max(before-after, 0), tx.Commit(ctx)
}

// order records each key's tokens, and detects those that repeat or decrease.
type order struct {
	mu      sync.Mutex
	last    map[string]int64
	given   map[string]map[int64]bool
	grants  int
	dropped int
	wrong   []string
}

func newOrder() *order {
	return &order{last: map[string]int64{}, given: map[string]map[int64]bool{}}
}

func (o *order) highest(key string) int64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.last[key]
}

// granted records a token. before is the highest token when its acquisition started.
func (o *order) granted(key string, before, token int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.given[key] == nil {
		o.given[key] = map[int64]bool{}
	}
	switch {
	case o.given[key][token]:
		o.wrong = append(o.wrong, fmt.Sprintf("%s: %d twice", key, token))
	case token <= before:
		o.wrong = append(o.wrong, fmt.Sprintf("%s: %d after %d", key, token, before))
	}
	o.given[key][token] = true
	o.last[key] = max(o.last[key], token)
	o.grants++
}

func (o *order) drop(n int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.dropped += n
}

func (o *order) enough() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.grants >= 2000 && o.dropped >= 100
}

// The store deletes idle rows automatically, and tokens keep increasing.
func TestTokensIncreaseAfterIdleRowsAreDeleted(t *testing.T) {
	schema, p := newSchema(), pool(t, shared(t).URL())
	s := store(t, p, pgstore.Schema(schema))
	stopClock(t, p, schema)
	declareNew(t, s)
	rows := func() int { return one[int](t, p, fmt.Sprintf("select count(*) from %s.lock", schema)) }
	pass := func(d time.Duration) {
		run(t, p, fmt.Sprintf("update %s.time set now = now + %d", schema, d.Microseconds()))
	}
	use := func(key string) int64 {
		r := brief(key, owner())
		defer mustRelease(t, s, r)
		return mustAcquire(t, s, r).Token
	}
	const names = 100
	last := int64(0)
	for i := range names {
		last = max(last, use(fmt.Sprintf("name-%d", i)))
	}
	pass(9 * time.Minute)
	use("another")
	if n := rows(); n != names+1 {
		t.Fatalf("%d rows after 9 minutes, want all %d", n, names+1)
	}
	pass(11 * time.Minute)
	if token := use("name-7"); token <= last {
		t.Errorf("token %d is out of sequence after %d", token, last)
	}
	if n := rows(); n > 2 {
		t.Errorf("%d rows remain after the step advanced", n)
	}
	// New keys cause idle rows to be deleted even if the step does not move.
	for i := range names {
		use(fmt.Sprintf("name-%d", i))
	}
	pass(11 * time.Minute)
	run(t, p, fmt.Sprintf("update %s.record set step = step + 3, moved = (select now from %s.time)", schema, schema))
	for i := range names / 2 {
		use(fmt.Sprintf("new-%d", i))
	}
	if n := one[int](t, p, fmt.Sprintf("select count(*) from %s.lock where convert_from(name, 'UTF8') like 'name-%%'", schema)); n > names/4 {
		t.Errorf("%d of %d idle rows remain after %d new keys", n, names, names/2)
	}
}
