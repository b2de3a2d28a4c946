package mysqlstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/kvstore"
)

// request is one attempt of [table.do].
func (s *session) request(ctx context.Context, write, read string, inspect bool) (result, error) {
	if s.owned && write != "" && read == "" {
		// A write that changed a row needs no other statement. If it did not, the server may be read-only.
		if err := s.proceed(write); err != nil {
			return result{}, err
		}
		n, err := s.exec(ctx, write)
		s.setApplied(n > 0 || (err != nil && !rejected(err)))
		if err != nil || n > 0 {
			return result{changed: n > 0}, err
		}
		write = ""
	}
	if inspect {
		select {
		case s.inspecting <- struct{}{}:
			defer func() { <-s.inspecting }()
		case <-s.caller.Done(): // proceed fails
		case <-ctx.Done():
			return result{}, ctx.Err()
		}
	}
	if err := s.proceed(write); err != nil {
		return result{}, err
	}
	var batch []string
	if inspect && s.owned { // not a connection parameter, because the variable's name depends on the version
		batch = append(batch, "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ", awaitGroup)
	}
	if write != "" {
		batch = s.committed(batch, write, rowCount)
	}
	if read != "" {
		batch = s.transaction(batch, s.bounded(read))
	}
	if inspect { // identify is last, so that it marks only sessions in which the rest has run
		batch = s.transaction(batch, s.bounded(fmt.Sprintf(inspection, s.name)), s.bounded(fmt.Sprintf(schemaQuery, s.name)),
			countsOne, rowCount, identify, rowCount)
	}
	rows, err := s.send(ctx, append(batch, statusQuery))
	s.dirty = err != nil
	count := ""
	if write != "" && len(rows) > 0 {
		count, rows = rows[0][0], rows[1:]
	} else if write != "" && rejected(err) {
		s.setApplied(false)
	}
	if err != nil {
		return result{}, err
	}
	r := result{changed: count == "1", items: map[string]kvstore.Item{}}
	for _, row := range take(&rows, 3) {
		r.items[row[0]] = kvstore.Item{Version: row[1], Value: []byte(row[2])}
	}
	server := take(&rows, 2)
	schema := take(&rows, 5)
	counts := take(&rows, 1)
	status := take(&rows, 4)
	lacksInspection := inspect && (len(server) != 1 || len(counts) != 2)
	if len(status) != 1 || len(rows) > 0 || lacksInspection {
		return result{}, unsupported("the response is incomplete; the driver and any proxy must support multiple result sets")
	}
	badWriteCount := write != "" && count != "0" && count != "1"
	badSelfTest := inspect && (counts[0][0] != "1" || counts[1][0] != "0")
	if badWriteCount || badSelfTest {
		s.inspected.Store(nil)
		return result{}, unsupported("ROW_COUNT() is wrong in a query with several statements, so writes cannot be confirmed; %s", proxyRemedy)
	}
	identity := status[0][1] + " " + status[0][2]
	if known := s.identity.Load(); !inspect && (known == nil || *known != identity) {
		// The connection is new and may lead to another server, or it has outlived a restart, as on Aurora.
		again, err := s.request(ctx, "", read, true)
		again.changed = r.changed && err == nil
		if count == "0" && errors.Is(err, quorum.ErrNotWritable) {
			s.setApplied(false)
		}
		return again, err
	}
	if count == "0" { // the session has shown that its counts are right
		s.setApplied(false)
	}
	if inspect {
		if err := cmp.Or(s.checkInspection(server[0][0], server[0][1]), s.checkSchema(schema)); err != nil {
			s.inspected.Store(nil) // so that no other connection skips the inspection
			return result{}, err
		}
		s.inspected.Store(new(time.Now()))
		s.identity.Store(&identity)
	}
	if r.status, err = s.parseStatus(status[0]); err != nil {
		return result{}, err
	}
	return r, nil
}

// take removes and returns the leading rows that have n columns. Each query of a batch has another number.
func take(rows *[][]string, n int) (taken [][]string) {
	i := 0
	for i < len(*rows) && len((*rows)[i]) == n {
		i++
	}
	taken, *rows = (*rows)[:i], (*rows)[i:]
	return taken
}
