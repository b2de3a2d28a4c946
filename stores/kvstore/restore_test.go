package kvstore_test

import (
	"context"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/engine/hint"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/stores/kvstore"
)

// dated is a server that reports when its table was created.
type dated struct {
	kvstore.Driver
	created time.Time
	byID    bool // it reports only an identifier, which has no order
}

// onBothKinds runs a test with each way to recognize a table.
func onBothKinds(t *testing.T, test func(s *scene, table *dated)) {
	for name, byID := range map[string]bool{"Created": false, "TableID": true} {
		t.Run(name, func(t *testing.T) {
			s := newScene(t)
			test(s, &dated{s.server, origin, byID})
		})
	}
}

func (d *dated) Get(ctx context.Context, keys ...string) ([]kvstore.Item, kvstore.Status, error) {
	items, status, err := d.Driver.Get(ctx, keys...)
	status.Epoch, status.Created = "0", d.created // the server keeps running while the items are replaced
	if d.byID {
		status.Created, status.TableID = time.Time{}, d.created.String()
	}
	return items, status, err
}

// unaware is a client that neither reads nor keeps the creation time, the identifier or a gap.
type unaware struct{ *dated }

func (d unaware) Get(ctx context.Context, keys ...string) ([]kvstore.Item, kvstore.Status, error) {
	items, status, err := d.dated.Get(ctx, keys...)
	status.Created, status.TableID = time.Time{}, ""
	for i := range items {
		items[i].Value = kvstore.WithoutOptionalFields(keys[i], items[i].Value)
	}
	return items, status, err
}

func (d unaware) Put(ctx context.Context, key string, value []byte, expect string) (string, error) {
	return d.dated.Put(ctx, key, kvstore.WithoutOptionalFields(key, value), expect)
}

// dump returns a function that loads the current items into a newer table.
func (s *scene) dump(table *dated) (load func()) {
	replace := s.server.Replica()
	return func() {
		replace()
		table.created = table.created.Add(time.Second)
	}
}

func (s *scene) wantQuarantine(store *kvstore.Store) {
	s.Helper()
	_, err := store.Acquire(s.Context(), request("k"))
	acceptance.WantOutcome(s, err, quorum.OutcomeQuarantined)
}

func (s *scene) awaitRecovery(store *kvstore.Store) {
	s.Helper()
	s.now = s.now.Add(ttl)
	step := s.step(store)
	s.check(store.Raise(s.Context(), request(""), quorum.Raise{Quarantine: step.Quarantine, Step: step.Step}))
}

func TestRestoredDumpRepeatsNoToken(t *testing.T) { onBothKinds(t, testRestoredDump) }

func testRestoredDump(s *scene, table *dated) {
	running := s.client(table)
	s.use(running, "other")
	load := s.dump(table)
	last := s.use(s.client(table), "k")
	for _, client := range []*kvstore.Store{running, s.client(table)} {
		load()
		s.wantQuarantine(client)
		s.awaitRecovery(client)
		token := s.use(client, "k")
		if token <= last {
			s.Errorf("token %d follows %d", token, last)
		}
		last = token
		s.now = s.now.Add(time.Hour)
	}
}

func TestClientsWithAndWithoutTheRestoreCheckShareAStore(t *testing.T) {
	onBothKinds(t, testSharedStore)
}

func testSharedStore(s *scene, table *dated) {
	current, earlier := s.client(table), s.client(unaware{table})
	for range 2 {
		s.now = s.now.Add(time.Hour) // the next request rewrites the record
		s.use(earlier, "k")
		s.use(current, "k")
	}
	s.dump(table)()
	s.wantQuarantine(current)
	s.wantQuarantine(earlier)
	s.awaitRecovery(earlier)
	s.use(current, "k")
	s.use(earlier, "k")
}

// After a chmod of its files, MariaDB reports the old time for each instance of the table that it has open.
func TestAlternatingCreationTimesCauseOneQuarantine(t *testing.T) {
	s := newScene(t)
	outdated, updated := s.client(&dated{Driver: s.server, created: origin}), s.client(&dated{Driver: s.server, created: origin.Add(time.Second)})
	s.use(outdated, "k")
	s.wantQuarantine(updated)
	s.awaitRecovery(outdated)
	s.use(updated, "k")
	s.use(outdated, "k")
}

func TestNewEpochAcceptsAnEarlierCreationTime(t *testing.T) {
	s := newScene(t)
	s.use(s.client(&dated{Driver: s.server, created: origin.Add(time.Hour)}), "k")
	replica := &promoted{dated{Driver: s.server, created: origin}}
	client := s.client(replica)
	s.wantQuarantine(client)
	s.awaitRecovery(client)
	s.dump(&replica.dated)()
	s.wantQuarantine(client)
}

// promoted is a server with another epoch.
type promoted struct{ dated }

func (d *promoted) Get(ctx context.Context, keys ...string) ([]kvstore.Item, kvstore.Status, error) {
	items, status, err := d.dated.Get(ctx, keys...)
	status.Epoch = "1"
	return items, status, err
}

// polling is a driver whose polls omit the creation time and the identifier.
type polling struct {
	pipelined
	polls int
}

func (d *polling) Connections() int { return 4 }

func (d *polling) Poll(ctx context.Context, keys ...string) ([]kvstore.Item, kvstore.Status, error) {
	d.polls++
	items, status, err := d.Get(ctx, keys...)
	status.Created, status.TableID = time.Time{}, ""
	return items, status, err
}

// poll makes a client read the key "k" as a waiter does.
func (s *scene) poll(client *kvstore.Store) {
	ctx, cancel := context.WithCancel(s.Context())
	defer cancel()
	s.check(client.Watch(ctx, request("k"), func(quorum.Wake) { cancel() }))
}

func TestRestoreThatAPollMissesIsDetectedByTheNextCall(t *testing.T) {
	for name, call := range map[string]func(*scene, *kvstore.Store, quorum.Request) (trusted bool){
		"acquisition": func(s *scene, client *kvstore.Store, _ quorum.Request) bool {
			_, err := client.Acquire(s.Context(), request("free"))
			return err == nil
		},
		"repeated acquisition for a semaphore": func(s *scene, client *kvstore.Store, held quorum.Request) bool {
			held.Key, held.Limit = "elsewhere", time.Minute
			_, err := client.Acquire(hint.WithOrigin(s.Context(), hint.Origin{Caller: new(hint.Caller)}), held)
			return err == nil
		},
		"renewal": func(s *scene, client *kvstore.Store, held quorum.Request) bool {
			_, err := client.Extend(s.Context(), held) // a quarantine admits it
			s.check(err)
			_, err = s.client(unaware{&dated{Driver: s.server}}).Acquire(s.Context(), request("free"))
			return err == nil
		},
		"value": func(s *scene, client *kvstore.Store, held quorum.Request) bool {
			_, complete, _ := client.SwapValue(s.Context(), held, "", "")
			return complete
		},
	} {
		t.Run(name, func(t *testing.T) {
			onBothKinds(t, func(s *scene, table *dated) {
				d, held := &polling{pipelined: pipelined{table}}, request("k")
				client, elsewhere := s.client(d), held
				elsewhere.Key = "elsewhere"
				_, err := s.client(table).Acquire(s.Context(), elsewhere)
				s.check(err)
				_, err = client.Acquire(s.Context(), held)
				s.check(err)
				s.dump(table)()
				if s.poll(client); d.polls != 1 {
					s.Errorf("%d polls omitted the check, want 1", d.polls)
				}
				if call(s, client, held) {
					s.Error("the restored table was trusted")
				}
			})
		})
	}
}
