//go:build linux

package torture

import (
	"context"
	"math/rand/v2"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/test/mixed/torture/report"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

// The positions of the stores in the setup "databases". Those before mongoPosition have proxies. A
// MongoDB client would bypass one, because it learns the members' addresses from the replica set.
const (
	mysqlPosition = iota
	redisPosition
	mongoPosition
)

// mysqlPair is a MySQL primary and its asynchronous replica.
type mysqlPair struct{ primary, replica *testserver.MySQLNode }

func newMySQL(t *testing.T) *server {
	p := &mysqlPair{testserver.MySQL(t, testserver.MySQLBinlog()), testserver.MySQL(t, testserver.MySQLBinlog())}
	p.follow(t)
	return &server{Process: p.primary, addr: p.primary.Addr, url: p.primary.DSN() + "?", mysql: p}
}

// follow starts the replication. To keep up, the replica does not flush until it is promoted.
func (p *mysqlPair) follow(t *testing.T) {
	p.replica.Exec(t, "SET GLOBAL sync_binlog = 0")
	p.replica.Follow(p.primary)
}

func (w *cluster) mysql() *mysqlPair { return w.servers[mysqlPosition].mysql }

func awaitReplica(w *cluster, _ episode) { w.mysql().replica.CatchUp(w.mysql().primary) }

// promoteReplica replaces the MySQL primary, which must be stopped.
func promoteReplica(w *cluster, _ episode) {
	s, p := w.servers[mysqlPosition], w.mysql()
	p.primary, p.replica = p.replica, p.primary
	p.primary.Exec(w.t, "SET GLOBAL sync_binlog = 1")
	p.primary.Promote()
	p.replica.CopyData(p.primary) // replaying the whole binary log would take minutes
	s.Process = p.primary
	for _, proxies := range w.proxies {
		proxies[mysqlPosition].Move(p.primary.Addr)
	}
}

func startReplica(w *cluster, _ episode) {
	w.mysql().replica.Restart()
	w.mysql().follow(w.t)
}

// electionTimeout is short enough for most faults of a MongoDB primary to cause an election.
func (s settings) electionTimeout() time.Duration { return s.ttl / 4 }

func newMongoDB(t *testing.T, s settings) *server {
	set := testserver.NewMongoDBReplicaSet(t, s.electionTimeout())
	return &server{url: set.DSN() + "&", mongo: set}
}

func (w *cluster) mongo() *testserver.MongoDBReplicaSet { return w.servers[mongoPosition].mongo }

// selectPrimary makes the MongoDB primary the process that the next fault affects.
func selectPrimary(w *cluster, _ episode) {
	w.servers[mongoPosition].Process = w.mongo().Member(w.mongo().AwaitHealthy())
}

func stopMembers(w *cluster, _ episode) {
	for _, member := range w.mongo().Members {
		member.Stop()
	}
}

// mongoFault returns a fault that a replica set must survive without a quarantine. It ends only when
// the set is healthy again.
func mongoFault(name string, begin, end func(*cluster, episode)) fault {
	return fault{name: name, kinds: []string{"mongodb"}, degrades: true, keepsData: true, prepare: selectPrimary, begin: begin,
		end: func(w *cluster, e episode) {
			end(w, e)
			w.mongo().AwaitHealthy()
		}}
}

var mysqlOnly = []string{"mysql"}

// databaseFaults lists the server faults of the setup "databases". Each applies to one store.
var databaseFaults = []fault{
	{name: "MySQL paused", kinds: mysqlOnly, keepsData: true, begin: stallServer, end: resumeServer},
	{name: "MySQL killed", kinds: mysqlOnly, begin: stopServer, end: restartServer},
	{
		name: "MySQL loses its data", kinds: mysqlOnly, begin: stopServer,
		end: func(w *cluster, _ episode) {
			w.mysql().replica.Stop()
			w.mysql().primary.Wipe()
			_ = open(w.t, w.log.settings, w.mysql().primary.DSN()).Close(w.t.Context()) // creates the table, as quorum doctor does
		},
		cleanUp: func(w *cluster, _ episode) {
			w.mysql().replica.Wipe()
			w.mysql().follow(w.t)
		},
	},
	{name: "MySQL replica promoted", kinds: mysqlOnly, prepare: awaitReplica, begin: stopServer, end: promoteReplica, cleanUp: startReplica},
	{
		name: "MySQL lagging replica promoted", kinds: mysqlOnly,
		prepare: func(w *cluster, e episode) {
			awaitReplica(w, e) // it must have the store's record, or it would look like an empty server
			w.mysql().replica.StopReplication()
			pause(w.t.Context(), w.log.settings.ttl/3)
		},
		// The promotion is immediate, because the votes that the replica lacks must not have expired.
		begin:   func(w *cluster, e episode) { stopServer(w, e); promoteReplica(w, e) },
		cleanUp: startReplica,
	},

	{name: "Redis paused", kinds: redisOnly, keepsData: true, begin: stallServer, end: resumeServer},
	{name: "Redis killed", kinds: redisOnly, begin: stopServer, end: restartServer},
	{name: "Redis loses its data", kinds: redisOnly, begin: stopServer, end: restartEmpty},
	{
		name: "Redis replica promoted", kinds: redisOnly,
		begin:   func(w *cluster, _ episode) { w.failOver(redisPosition) },
		cleanUp: func(w *cluster, _ episode) { w.spare.redis.RestartEmpty() },
	},

	{
		name: "MongoDB primary steps down", kinds: []string{"mongodb"}, degrades: true, keepsData: true,
		begin: func(w *cluster, _ episode) { w.mongo().StepDown() },
	},
	mongoFault("MongoDB primary paused", stallServer, resumeServer),
	mongoFault("MongoDB primary killed", stopServer, restartServer),
	mongoFault("MongoDB primary loses its data", stopServer, func(w *cluster, _ episode) {
		w.mongo().AwaitHealthy() // the vote of an empty member could elect one that lacks committed writes
		w.servers[mongoPosition].Process.(*testserver.MongoDB).Wipe()
	}),
	mongoFault("MongoDB set killed", stopMembers, func(w *cluster, _ episode) {
		for _, member := range w.mongo().Members {
			member.Restart()
		}
	}),
	{
		name: "MongoDB set loses its data", kinds: []string{"mongodb"}, begin: stopMembers,
		lingers: 20 * time.Second, // until the store replaces its client; see package mongostore
		end: func(w *cluster, _ episode) {
			set := w.mongo()
			for _, member := range set.Members {
				member.Wipe()
			}
			set.Members[0].MustRun("replSetInitiate", set.Config(1, w.log.settings.electionTimeout(), 0, 1, 2))
			set.Elect(0, 1, 2)
			set.AwaitHealthy()
		},
	},
}

// mongoProbe is a plain client of a replica set.
type mongoProbe interface {
	commit(context.Context) error // writes to a majority
	Disconnect(context.Context) error
}

// dialMongo is nil without the build tag "databases".
var dialMongo func(dsn string) (mongoProbe, error)

// watchMongo records when the replica set cannot commit a write, until ctx is canceled. It does not
// use the store under test, so a store that handles an election badly cannot excuse itself.
func (w *cluster) watchMongo(ctx context.Context, dsn string) {
	s := w.log.settings
	last, failed := clock.Machine().Now(), false
	for ctx.Err() == nil {
		probe, err := dialMongo(dsn)
		if err != nil {
			w.t.Error(err)
			return
		}
		// A client ignores a rebuilt replica set, so it is replaced if it keeps failing.
		for worked := time.Now(); ctx.Err() == nil && time.Since(worked) < s.ttl; pause(ctx, s.ttl/50) {
			call, cancel := context.WithTimeout(ctx, s.callLimit())
			err := probe.commit(call)
			if cancel(); err != nil {
				failed = true
				continue
			}
			now := clock.Machine().Now()
			if down := probedOutage(last, now, failed, s.ttl); down != (span{}) {
				w.log.add(func() { w.log.outages = append(w.log.outages, outage{down, -1, mongoPosition, true}) })
			}
			last, failed, worked = now, false, time.Now()
		}
		closing, cancel := context.WithTimeout(ctx, s.callLimit())
		_ = probe.Disconnect(closing) // it fails to end its sessions if there is no primary
		cancel()
	}
}

// checkCommand fails the test if the CLI cannot use the stores, because workers ignore its errors.
func (w *cluster) checkCommand() {
	s := w.log.settings
	stores, _ := w.files(s.workers)
	cmd := exec.CommandContext(w.t.Context(), w.command, "run", "--stores-file", stores, "--ttl", s.ttl.String(), "--max-ttl", s.ttl.String(),
		"--wait", responseLimit.String(), "first", "--", "/bin/true")
	cmd.Env = []string{} // no settings
	if out, err := cmd.CombinedOutput(); err != nil {
		w.t.Errorf("quorum run: %v\n%s", err, out)
	}
}

// deck returns a function that yields every fault once, in random order, before it repeats any.
func (random planner) deck(faults []fault) func() fault {
	var left []int
	return func() fault {
		if len(left) == 0 {
			left = random.Perm(len(faults))
		}
		next := faults[left[0]]
		left = left[1:]
		return next
	}
}

// planDatabases is [plan] for the setup "databases". One store is faulty at a time, so the other two
// must have recovered from their faults.
func planDatabases(seed uint64, duration time.Duration, s settings) (all []episode) {
	random := planner{rand.New(rand.NewPCG(seed, 0))}
	next := random.deck(databaseFaults)
	for at := s.ttl; at < duration; {
		f := next()
		e := episode{at, 0, f, []int{slices.Index(s.kinds, f.kinds[0])}, upTo(s.workers)}
		if f.end != nil {
			e.Duration = random.between(s.ttl/2, 3*s.ttl/2)
		}
		all, at = append(all, e), e.end()+f.aftermath(s)+s.ttl/2 // holders renew on the recovered store
	}
	next = random.deck(workerFaults)
	for at := s.ttl; at < duration; at = all[len(all)-1].end() + s.ttl {
		e := random.workerFaults(at, at+1, s)[0]
		e.Fault, e.Servers = next(), random.Perm(mongoPosition)[:1+random.IntN(mongoPosition)]
		all = append(all, e)
	}
	slices.SortStableFunc(all, func(a, b episode) int { return int(a.At - b.At) })
	return all
}

func TestDatabasePlansInjectEveryFaultSeparately(t *testing.T) {
	s := newSettings("databases", 10*time.Second)
	for seed := range uint64(1000) {
		seen, free := map[string]bool{}, time.Duration(0)
		for _, e := range plan(seed, 10*time.Minute, s) {
			if seen[e.Fault.name] = true; len(e.Workers) == 1 {
				continue
			}
			if e.At <= free {
				t.Fatalf("seed %d: %s at %v precedes the recovery from the previous fault", seed, e.Fault.name, e.At)
			}
			free = e.end() + e.Fault.aftermath(s)
		}
		if want := len(databaseFaults) + len(workerFaults); len(seen) != want {
			t.Fatalf("seed %d: got the faults %v, want %d kinds", seed, seen, want)
		}
	}
}

func TestDatabaseFaultExcusesOnlyItsEffects(t *testing.T) {
	quarantine := func(store string, second float64) func(*record) {
		return func(r *record) { r.quarantines = []report.Quarantine{{Store: store, At: at(second)}} }
	}
	// withoutRedis fails a call while the faulty store is needed for a quorum.
	withoutRedis := func(second int) func(*record) {
		return func(r *record) {
			down(r, 0, 50, redisPosition)
			fails(r, second, "no quorum")
		}
	}
	for _, row := range []struct {
		name, fault string // the fault lasts from 10 s to 20 s
		inject      func(r *record)
		want        string // the check that fails
	}{
		{"a call fails during a pause", "MySQL paused", withoutRedis(15), ""},
		{"a call fails after a pause", "MySQL paused", withoutRedis(24), "class"},
		{"a call fails during a quarantine", "MySQL killed", withoutRedis(24), ""},
		{"a call fails after a quarantine", "MySQL killed", withoutRedis(28), "class"},
		{"a call fails although two stores are healthy", "MySQL killed", func(r *record) { fails(r, 15, "no quorum") }, "class"},
		{"a call fails in an election", "MongoDB primary killed", func(r *record) { slow(r, 10, 16, mongoPosition); withoutRedis(15)(r) }, ""},
		{"a call fails after an election", "MongoDB primary killed", func(r *record) { slow(r, 10, 12, mongoPosition); withoutRedis(15)(r) }, "class"},
		{"another store is slow during an election", "MongoDB primary killed", func(r *record) { slow(r, 10, 16, mysqlPosition, mongoPosition) }, "overload"},
		{"a restart starts a quarantine", "MySQL killed", quarantine("0", 21), ""},
		{"a quarantine recurs", "MySQL killed", quarantine("0", 40), "quarantine"},
		{"another store is quarantined", "MySQL killed", quarantine("1", 21), "quarantine"},
		{"a pause starts a quarantine", "MySQL paused", quarantine("0", 21), "quarantine"},
		{"an election starts a quarantine", "MongoDB primary killed", quarantine("2", 15), "quarantine"},
	} {
		t.Run(row.name, func(t *testing.T) {
			r := validRecord()
			r.settings.kinds, r.settings.databases = setups["databases"].kinds, true
			f := databaseFaults[slices.IndexFunc(databaseFaults, func(f fault) bool { return f.name == row.fault })]
			r.addEpisode(episode{Fault: f, Servers: []int{slices.Index(r.settings.kinds, f.kinds[0])}, Workers: upTo(2)}, fromTo(at(10), at(20)))
			row.inject(r)
			v, got := r.judge(), ""
			if found := append(v.violations, v.doubts...); len(found) > 0 {
				got = found[0].Check
			}
			if got != row.want {
				t.Errorf("got %+v, want a finding of %q", v, row.want)
			}
		})
	}
}
