package pgstore

import (
	"strings"

	"github.com/quorumlock/quorum"
)

// This file keeps waiters in order if the server's clock is behind their tickets. A ticket is the time at which a
// waiter arrived, and may come from another store. If that store's clock is a second ahead, a ticket from this server's
// clock would put a newcomer before those who arrived in the last second. A statement that may need a new ticket
// therefore calls ticket_v3 first, and passes its result on. Without that function, locks work and only the order of
// waiters can suffer.

// needsTicket reports whether the server must choose a ticket for o.
func (o *operation) needsTicket() bool {
	return o.verb == quorum.VerbAcquire && o.Kind == quorum.KindNew && o.ticket() == 0
}

// mayHaveTickets reports whether ticket_v3 is worth calling. It is if its state is unknown, because
// a process may send only one request.
func (s *Store) mayHaveTickets() bool {
	state := s.tickets.Load()
	return state == fastAvailable || state == fastUnknown
}

// raiseTicket applies the result of ticket_v3 to a response. The released functions ignore it for a
// request that does not queue.
func (a *reply) raiseTicket(least int64) {
	if a.ticket > 0 {
		a.ticket = max(a.ticket, least)
	}
}

// withTicket makes a variant of askQuery call ticket_v3 and return its result.
func withTicket(query string) string {
	return strings.NewReplacer(
		"0::bigint as least_ticket", "least_ticket",
		"from SCHEMA.ask(", "from SCHEMA.ticket_v3($8::bytea, $9::bytea, $3::bigint::text) least_ticket, SCHEMA.ask(",
		"$16::bigint", "greatest($16::bigint, least_ticket)",
	).Replace(query)
}

// acquireWithTicketQuery is the fast path of an Acquire that needs a ticket.
const acquireWithTicketQuery = `select SCHEMA.acquire_v2($7,$8,$9,$10,$11,$12,$13,greatest($14::bigint, t),$15,$16,$1,$2,$3,$4,$5,$6), t
	from SCHEMA.ticket_v3($7::bytea, $8::bytea, $3::text) t`

// batchWithTicketsQuery is the statement of a batch in which a call needs a ticket. "offset 0"
// makes the server compute the array only once.
const batchWithTicketsQuery = `select SCHEMA.batch_v2($7,$8,$9,$10,$11,$12,$13,$14,tickets,$16,$17,$1,$2,$3,$4,$5,$6), array_to_string(tickets, ',')
	from (select array(select case when v = 0 and t = 0 then SCHEMA.ticket_v3(k, o, $3::text) else t end
		from unnest($7::int[], $8::bytea[], $9::bytea[], $15::bigint[]) with ordinality c(v, k, o, t, i) order by i) as tickets offset 0) q`
