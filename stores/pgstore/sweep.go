package pgstore

import (
	"fmt"
	"math/rand/v2"
	"sync/atomic"

	"github.com/quorumlock/quorum"
)

// sweeper bounds the size of the lock table. A row outlasts its lock because it has the key's token counter, so a
// program that locks each order once would leave a row for each. For each row that this client may have inserted, a
// later statement also deletes the idle rows in one page of the table. A page holds several rows, so deletion overtakes
// insertion once pages average one idle row.
//
// Pages are chosen at random. Unlike a cursor, that needs no coordination between
// concurrent calls, and no memory in short-lived processes.
type sweeper struct {
	owed   atomic.Int32 // pages
	denied atomic.Bool  // the last sweep failed for lack of permission
}

// The number of pages in one sweep.
const minSweep, maxSweep = 32, 256

// sweepSQL is the format of a prefix for a SELECT statement; its argument is the number of
// pages. It runs after the SELECT and waits for no lock.
//
// It needs no lock on the record. A deleted counter is below a committed step, and whoever
// inserts the row again reads that step or a later one, under a share lock.
const sweepSQL = `with chunk as materialized (select SCHEMA.clock() as now, %[1]d * floor(random() *
		ceil(pg_relation_size('SCHEMA.lock') / current_setting('block_size')::float8 / %[1]d))::bigint as page),
	swept as (delete from SCHEMA.lock where name = any (array(select name from SCHEMA.lock
		where ctid >= (select concat('(', page, ',0)')::tid from chunk) and ctid < (select concat('(', page + %[1]d, ',0)')::tid from chunk)
			and greatest(last_end, keep) <= (select now from chunk) and counter < (select step << 26 from SCHEMA.record)
		limit 4 * %[1]d for update skip locked))) `

// init starts at a random point between two sweeps, so that processes that insert a single
// row do their share on average.
func (w *sweeper) init() { w.owed.Store(rand.Int32N(minSweep + 1)) }

// count records whether a call may have inserted a row.
func (w *sweeper) count(o *operation, a *reply) {
	switch {
	case o.verb == quorum.VerbAcquire && a.word != "held" && a.previous == int64(quorum.PreviousUnknown),
		o.verb == quorum.VerbExtend && a.word != "granted",
		o.verb == quorum.VerbRelease && o.Entomb:
		w.owed.Add(1)
	}
}

// attach returns q with a sweep, if one is due. format is sweepSQL for the store's schema.
func (w *sweeper) attach(format string, q query) (_ query, due bool) {
	owed := w.owed.Load()
	pages := min(owed, maxSweep)
	if !q.frequent || pages < minSweep || !w.owed.CompareAndSwap(owed, owed-pages) {
		return q, false
	}
	q.text, q.frequent = fmt.Sprintf(format, pages)+q.text, false
	return q, true
}
