package request

import "errors"

// ErrNotNotified is the warning of a store whose notifications do not arrive. Locks still work, so the CLI
// prints it only on a terminal.
var ErrNotNotified = errors.New("notifications do not arrive, which is typical of a pooler in transaction mode, so waiters poll; " +
	"for prompt and fair waiting, give the server's direct address with listen=host:port in the DSN, or with ListenOn")
