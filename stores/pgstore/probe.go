package pgstore

import (
	"context"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

// allocateSQL makes the server allocate disk space. The server collects the result of a function
// before it returns any row, and 5,000 rows exceed the lowest work_mem, so it writes them to a
// temporary file of about 70 kB in the database's tablespace. That needs no privilege, and the file
// and both settings end with the statement.
const allocateSQL = `select count(*) from generate_series(
	length(set_config('temp_tablespaces', '', true) || set_config('work_mem', '64kB', true)), 5000)`

// checkDiskSpace returns an error if the server's disk is full. Acquiring the probe's key does not
// show that: its row is updated within its page and the log reuses its files, while a new key needs
// a new page. Other errors, as from temp_file_limit, are left for the acquisition to confirm.
func (s *Store) checkDiskSpace(ctx context.Context, r *quorum.Request) error {
	err := s.send(ctx, r.Limit, query{text: allocateSQL, into: []any{new(int64)}})
	if !diskFull(err) {
		return nil
	}
	return s.member.Wrap(request.Acquire, r.Key, quorum.Undelivered(withRemedy(err)))
}
