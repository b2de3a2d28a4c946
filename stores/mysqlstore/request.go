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

// This file sends a request as one batch of statements, which also shows whether the server is suitable. A write, its
// row count, a read and the server's status share one round trip. The slower checks of the table and of replication are
// called an inspection. They are added every few seconds, and whenever a connection turns out to lead to an unknown
// server. After a failover, for example, the first read reports another identity, so it is repeated with an inspection
// before its rows are used.

// request is one attempt of [table.do]. Even without inspect, it inspects the server before it
// returns rows from a connection whose server is not the known one.
func (s *session) request(ctx context.Context, write, read string, inspect bool) (result, error) {
	if s.owned && write != "" && read == "" {
		// A write that changed a row needs no other statement. If it did not, the server may be read-only.
		changed, err := s.writeAlone(ctx, write)
		if err != nil || changed {
			return result{changed: changed}, err
		}
		write = ""
	}
	if inspect {
		return s.requestWithInspection(ctx, write, read)
	}
	response, err := s.exchange(ctx, plan{write: write, read: read})
	if err != nil {
		return result{}, err
	}
	if known := s.identity.Load(); known == nil || *known != response.identity() {
		return s.rereadWithInspection(ctx, read, response)
	}
	if response.writeMissed() { // an earlier inspection has shown that the session's counts are right
		s.setApplied(false)
	}
	return s.resultOf(response)
}

// writeAlone runs a write outside a batch, and reports whether it changed a row.
func (s *session) writeAlone(ctx context.Context, write string) (changed bool, err error) {
	if err := s.proceed(write); err != nil {
		return false, err
	}
	n, err := s.exec(ctx, write)
	inDoubt := err != nil && !rejected(err)
	s.setApplied(n > 0 || inDoubt)
	return n > 0, err
}

// requestWithInspection also checks the server and the table. A server that passes becomes the known one.
func (s *session) requestWithInspection(ctx context.Context, write, read string) (result, error) {
	select {
	case s.inspecting <- struct{}{}:
		defer func() { <-s.inspecting }()
	case <-s.caller.Done(): // exchange fails before it sends anything
	case <-ctx.Done():
		return result{}, ctx.Err()
	}
	response, err := s.exchange(ctx, plan{write: write, read: read, inspect: true})
	if err != nil {
		return result{}, err
	}
	if response.writeMissed() { // this batch has shown that the session's counts are right
		s.setApplied(false)
	}
	if err := cmp.Or(s.checkInspection(response.engine, response.cluster), s.checkSchema(response.schema)); err != nil {
		s.inspected.Store(nil) // so that no other connection skips the inspection
		return result{}, err
	}
	s.inspected.Store(new(time.Now()))
	s.identity.Store(new(response.identity()))
	return s.resultOf(response)
}

// rereadWithInspection completes a request whose first response came from an unknown server. The
// connection is new and may lead to another server, or it has outlived a restart, as on Aurora.
// The write is not repeated.
func (s *session) rereadWithInspection(ctx context.Context, read string, first batchResponse) (result, error) {
	r, err := s.requestWithInspection(ctx, "", read)
	if err != nil {
		if first.writeMissed() && errors.Is(err, quorum.ErrNotWritable) {
			s.setApplied(false)
		}
		return result{}, err
	}
	r.changed = first.writeChanged()
	return r, nil
}

// resultOf converts a response, unless its status shows that the server is unsuitable.
func (s *session) resultOf(response batchResponse) (result, error) {
	status, err := s.parseStatus(response.status)
	if err != nil {
		return result{}, err
	}
	return result{changed: response.writeChanged(), items: response.items, status: status}, nil
}

// plan lists the optional parts of a batch, in the order in which they run.
type plan struct {
	write, read string
	inspect     bool
}

// exchange sends one batch. It fails unless the response is complete and has plausible row counts.
func (s *session) exchange(ctx context.Context, p plan) (batchResponse, error) {
	if err := s.proceed(p.write); err != nil {
		return batchResponse{}, err
	}
	rows, err := s.send(ctx, s.statements(p))
	s.dirty = err != nil
	if err != nil {
		// The first row is the write's count, so an error after a row concerns a later statement.
		if p.write != "" && len(rows) == 0 && rejected(err) {
			s.setApplied(false)
		}
		return batchResponse{}, err
	}
	response, complete := parseResponse(p, rows)
	if !complete {
		return batchResponse{}, unsupported("the response is incomplete; the driver and any proxy must support multiple result sets")
	}
	badWriteCount := p.write != "" && !response.writeChanged() && !response.writeMissed()
	if badWriteCount || response.failedSelfTest {
		s.inspected.Store(nil)
		return batchResponse{}, unsupported("ROW_COUNT() is wrong in a query with several statements, so writes cannot be confirmed; %s", proxyRemedy)
	}
	return response, nil
}

// statements returns the batch for a plan. parseResponse depends on the order of its queries.
func (s *session) statements(p plan) (batch []string) {
	if p.inspect && s.owned { // not a connection parameter, because the variable's name depends on the version
		batch = append(batch, "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ", awaitGroup)
	}
	if p.write != "" {
		batch = s.committed(batch, p.write, rowCount)
	}
	if p.read != "" {
		batch = s.transaction(batch, s.withSettings(p.read))
	}
	if p.inspect { // identify is last, so that it marks only sessions in which the rest has run
		batch = s.transaction(batch, s.withSettings(fmt.Sprintf(inspection, s.name)), s.withSettings(fmt.Sprintf(schemaQuery, s.name)),
			countsOne, rowCount, identify, rowCount)
	}
	return append(batch, statusQuery)
}

// batchResponse holds the results of the queries in a batch.
type batchResponse struct {
	writeCount string // the number of rows that the write changed; empty without a write
	items      map[string]kvstore.Item
	status     []string // the row of statusQuery

	// Only an inspection sets the remaining fields.
	engine, cluster string
	schema          [][]string // the rows of schemaQuery
	failedSelfTest  bool       // see rowCount
}

// writeChanged reports whether the batch had a write that changed a row.
func (r batchResponse) writeChanged() bool { return r.writeCount == "1" }

// writeMissed reports whether the batch had a write that changed no row.
func (r batchResponse) writeMissed() bool { return r.writeCount == "0" }

// identity returns the server and its start time, which identify has stored in the session.
func (r batchResponse) identity() string { return r.status[1] + " " + r.status[2] }

// The number of columns that each query returns. The numbers must differ, because [session.send]
// returns the rows of all queries in one list.
const (
	rowCountColumns   = 1
	inspectionColumns = 2
	readColumns       = 3
	statusColumns     = 4
	schemaColumns     = 5
)

// parseResponse assigns the rows of a batch to its queries. It fails if a row is missing or left over.
func parseResponse(p plan, rows [][]string) (r batchResponse, complete bool) {
	if p.write != "" && len(rows) > 0 {
		r.writeCount = rows[0][0]
		rows = rows[1:]
	}
	r.items = map[string]kvstore.Item{}
	for _, row := range take(&rows, readColumns) {
		r.items[row[0]] = kvstore.Item{Version: row[1], Value: []byte(row[2])}
	}
	server := take(&rows, inspectionColumns)
	schema := take(&rows, schemaColumns)
	counts := take(&rows, rowCountColumns)
	status := take(&rows, statusColumns)
	if len(status) != 1 || len(rows) > 0 {
		return batchResponse{}, false
	}
	r.status = status[0]
	if !p.inspect {
		return r, true
	}
	if len(server) != 1 || len(counts) != 2 {
		return batchResponse{}, false
	}
	r.engine = server[0][0]
	r.cluster = server[0][1]
	r.schema = schema
	r.failedSelfTest = counts[0][0] != "1" || counts[1][0] != "0"
	return r, true
}

// take removes and returns the leading rows that have n columns.
func take(rows *[][]string, n int) (taken [][]string) {
	i := 0
	for i < len(*rows) && len((*rows)[i]) == n {
		i++
	}
	taken = (*rows)[:i]
	*rows = (*rows)[i:]
	return taken
}
