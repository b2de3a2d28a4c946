//go:build unix

package consulstore_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/testserver"
	"github.com/quorumlock/quorum/stores/consulstore"
)

// ticketClient sends "acquire" or "release" for the waiter with a ticket.
type ticketClient func(verb string, ticket int64) (outcome quorum.Outcome, token int64)

// TestClientsOfTheSecondReleaseShareAQueue checks that waiters of both versions are served in
// order of arrival, without polling.
func TestClientsOfTheSecondReleaseShareAQueue(t *testing.T) {
	s, node := fresh(t)
	clients := []ticketClient{currentClient(t, s), releasedClient(t, node.Addr), currentClient(t, store(t, client(t, node.Addr)))}
	random := rand.New(rand.NewPCG(1, 1))
	var waiters []ticketClient // by ticket, which starts at 1
	join := func(want quorum.Outcome) {
		c := clients[random.IntN(len(clients))]
		waiters = append(waiters, c)
		if outcome, _ := c("acquire", int64(len(waiters))); outcome != want {
			t.Fatalf("joining with ticket %d: %v, want %v", len(waiters), outcome, want)
		}
	}
	join(quorum.OutcomeGranted)
	for range 6 {
		join(quorum.OutcomeContended)
	}
	last := int64(0)
	for ticket := int64(1); ticket <= int64(len(waiters)); ticket++ {
		c := waiters[ticket-1]
		outcome, token := c("acquire", ticket)
		if outcome != quorum.OutcomeGranted || token <= last {
			t.Fatalf("acquiring with ticket %d: %v, token %d after %d", ticket, outcome, token, last)
		}
		last = token
		if outcome, _ := c("release", ticket); outcome != quorum.OutcomeGranted {
			t.Fatalf("releasing with ticket %d: %v", ticket, outcome)
		}
		if ticket < 40 {
			join(quorum.OutcomeContended)
		}
	}
	if keys := queueKeys(t, client(t, node.Addr)); len(keys) > 0 {
		t.Errorf("the keys %q remain after all waiters have left", keys)
	}
}

func currentClient(t *testing.T, s *consulstore.Store) ticketClient {
	follow := s.FollowWakeKey("k")
	return func(verb string, ticket int64) (quorum.Outcome, int64) {
		r := longRequest("k")
		r.Owner = quorum.Owner{ID: quorum.OwnerID{byte(ticket)}, Attempt: 1}
		r.Wait, r.Ticket, r.Claim, r.Limit = quorum.WaitTake, ticket, time.Minute, time.Minute
		if verb == "release" {
			return quorum.OutcomeOf(s.Release(t.Context(), r)), 0
		}
		if err := follow(t.Context()); err != nil {
			t.Fatal(err)
		}
		grant, err := s.Acquire(t.Context(), r)
		return quorum.OutcomeOf(err), grant.Token
	}
}

func releasedClient(t *testing.T, addr string) ticketClient {
	source, err := filepath.Abs("testdata/client.go")
	if err != nil {
		t.Fatal(err)
	}
	program := filepath.Join(t.TempDir(), "client")
	testserver.Build(t, testserver.SecondRelease.Tree(t), program, source)
	cmd := exec.CommandContext(t.Context(), program, "consul://"+addr+"?name=a")
	cmd.Stderr = os.Stderr
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() })
	return func(verb string, ticket int64) (outcome quorum.Outcome, token int64) {
		fmt.Fprintln(in, verb, ticket)
		if _, err := fmt.Fscanln(out, &outcome, &token); err != nil {
			t.Fatalf("released client: %v", err)
		}
		return outcome, token
	}
}
