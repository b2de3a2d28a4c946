//go:build unix

package testserver

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// mongoSet is the name of every replica set.
const mongoSet = "quorum"

// MongoDB is a mongod or mongos process that lives until the test ends. Tests may set fail points.
type MongoDB struct {
	process
	addr, data string
	initialize func() // configures a server without data; may be nil
}

// StartMongod starts mongod with further arguments, and configures nothing. Without arguments, it
// is a standalone server.
func StartMongod(t testing.TB, args ...string) *MongoDB {
	t.Helper()
	program, data := Require(t, "mongodb"), t.TempDir()
	m := startMongo(t, program, append([]string{
		"--dbpath", data, "--oplogSize", "32", "--wiredTigerCacheSizeGB", "0.25",
		"--wiredTigerEngineConfigString", "log=(file_max=10MB,prealloc=false)", // the default takes 200 MB
		"--setParameter", "minSnapshotHistoryWindowInSeconds=60",
	}, args...))
	m.data = data
	return m
}

func startMongo(t testing.TB, program string, args []string) *MongoDB {
	t.Helper()
	m := &MongoDB{process: process{t: t, name: filepath.Base(program), log: filepath.Join(t.TempDir(), "log")}}
	m.command = func() *exec.Cmd {
		_, port, _ := net.SplitHostPort(m.addr)
		return m.logOutput(exec.Command(program, slices.Concat(args, []string{
			"--bind_ip", Host(), "--port", port, "--nounixsocket", "--quiet", "--slowms", "60000",
			"--setParameter", "diagnosticDataCollectionEnabled=false", "--setParameter", "enableTestCommands=1",
		})...))
	}
	m.ready = func() error {
		reply, err := m.Run("ping", 1)
		if err != nil && reply == nil {
			time.Sleep(10 * pollEvery) // a start takes about a second
		}
		return err
	}
	t.Cleanup(m.Stop)
	m.startOnFreePort(func() { m.addr = net.JoinHostPort(Host(), strconv.Itoa(freePort(t))) })
	return m
}

// NewMongoDB starts a replica set of one member, with further arguments for mongod.
func NewMongoDB(t testing.TB, args ...string) *MongoDB {
	t.Helper()
	m := StartMongod(t, append([]string{"--replSet", mongoSet}, args...)...)
	m.initialize = func() {
		m.MustRun("replSetInitiate", BSON{"_id", mongoSet, "configsvr", slices.Contains(args, "--configsvr"),
			"members", []any{BSON{"_id", 0, "host", m.addr}}})
		m.awaitPrimary()
	}
	m.initialize()
	return m
}

// NewSecureMongoDB is like [NewMongoDB] for a server with access control, whose user "root" in the
// database admin has the password "root". TLS is optional, and requires a client certificate.
func NewSecureMongoDB(t testing.TB, c *Certificates) *MongoDB {
	t.Helper()
	dir := t.TempDir()
	pair, secret := filepath.Join(dir, "server.pem"), filepath.Join(dir, "keyfile")
	cert, certErr := os.ReadFile(c.Server.Cert)
	key, keyErr := os.ReadFile(c.Server.Key)
	if err := errors.Join(certErr, keyErr, os.WriteFile(pair, append(cert, key...), 0o600), os.WriteFile(secret, []byte(rand.Text()), 0o600)); err != nil {
		t.Fatal(err)
	}
	m := NewMongoDB(t, "--keyFile", secret, "--tlsMode", "allowTLS", "--tlsCertificateKeyFile", pair, "--tlsCAFile", c.CA)
	addRoot := func() { m.MustRun("createUser", "root", "pwd", "root", "roles", []any{"root"}) }
	initiate := m.initialize
	m.initialize = func() { initiate(); addRoot() }
	addRoot()
	return m
}

// NewMongos starts the router of a sharded cluster that has a config server and no shards.
func NewMongos(t testing.TB) *MongoDB {
	t.Helper()
	config := NewMongoDB(t, "--configsvr")
	return startMongo(t, filepath.Join(filepath.Dir(Require(t, "mongodb")), "mongos"), []string{"--configdb", mongoSet + "/" + config.addr})
}

// Addr returns host:port.
func (m *MongoDB) Addr() string { return m.addr }

// DSN returns the DSN of the database "locks". It has no parameters.
func (m *MongoDB) DSN() string { return "mongodb://" + m.addr + "/locks" }

// MustRun is [MongoDB.Run], and fails the test after an error.
func (m *MongoDB) MustRun(command ...any) map[string]any {
	m.t.Helper()
	reply, err := m.Run(command...)
	if err != nil {
		m.t.Fatal(err)
	}
	return reply
}

// Wipe kills the server and starts it without data. A member of a [MongoDBReplicaSet] then copies the
// data of the others.
func (m *MongoDB) Wipe() {
	m.t.Helper()
	m.Stop()
	if err := errors.Join(os.RemoveAll(m.data), os.Mkdir(m.data, 0o700)); err != nil {
		m.t.Fatal(err)
	}
	m.Restart()
	if m.initialize != nil {
		m.initialize()
	}
}

// is reports whether a running server has a role, as named in its reply to hello.
func (m *MongoDB) is(role string) bool {
	reply, _ := m.Run("hello", 1)
	return reply[role] == true
}

func (m *MongoDB) awaitPrimary() {
	m.t.Helper()
	retry(m.t, "wait for "+m.addr+" to become primary", func() error {
		if !m.is("isWritablePrimary") {
			return errors.New("it is not the primary")
		}
		return nil
	})
}

// MongoDBReplicaSet is a replica set of three members, which are identified by their index. It is not
// safe for concurrent use.
type MongoDBReplicaSet struct {
	Members []*MongoDB
	t       testing.TB
}

// NewMongoDBReplicaSet starts a replica set whose primary is member 0. A primary that has lost its
// majority for electionTimeout steps down, and a secondary without a primary then calls an election.
func NewMongoDBReplicaSet(t testing.TB, electionTimeout time.Duration) *MongoDBReplicaSet {
	t.Helper()
	s := &MongoDBReplicaSet{t: t}
	for range 3 {
		s.Members = append(s.Members, StartMongod(t, "--replSet", mongoSet))
	}
	s.Members[0].MustRun("replSetInitiate", s.Config(1, electionTimeout, 0, 1, 2))
	s.Elect(0)
	s.AwaitHealthy()
	return s
}

// Config returns a configuration with the given members, for replSetReconfig.
func (s *MongoDBReplicaSet) Config(version int, electionTimeout time.Duration, members ...int) BSON {
	var list []any
	for _, i := range members {
		list = append(list, BSON{"_id", i, "host", s.Members[i].addr})
	}
	return BSON{"_id", mongoSet, "version", version, "members", list,
		"settings", BSON{"electionTimeoutMillis", int(electionTimeout.Milliseconds()), "heartbeatIntervalMillis", 500, "catchUpTimeoutMillis", 2000}}
}

// DSN returns the DSN of the database "locks", with all members and the parameter replicaSet.
func (s *MongoDBReplicaSet) DSN() string {
	var hosts []string
	for _, m := range s.Members {
		hosts = append(hosts, m.addr)
	}
	return "mongodb://" + strings.Join(hosts, ",") + "/locks?replicaSet=" + mongoSet
}

// Member returns the process of a member.
func (s *MongoDBReplicaSet) Member(i int) Process { return s.Members[i] }

// Elect calls elections until one of the candidates is the primary, and returns that member.
func (s *MongoDBReplicaSet) Elect(candidates ...int) (primary int) {
	s.t.Helper()
	retry(s.t, "elect a primary", func() (err error) {
		for _, primary = range candidates {
			if s.Members[primary].is("isWritablePrimary") {
				return nil
			}
		}
		for _, i := range candidates {
			if _, err = s.Members[i].Run("replSetStepUp", 1); err == nil {
				return errors.New("the new primary does not accept writes yet")
			}
		}
		return err
	})
	return primary
}

// StepDown makes the primary hand over to a secondary, and returns the new primary.
func (s *MongoDBReplicaSet) StepDown() (primary int) {
	s.t.Helper()
	old := s.AwaitHealthy()
	s.Members[old].MustRun("replSetStepDown", 50, "secondaryCatchUpPeriodSecs", 45)
	primary = s.Elect((old+1)%3, (old+2)%3)
	s.Members[old].MustRun("replSetFreeze", 0) // it may be elected again
	return primary
}

// AwaitHealthy waits until one running member is the primary and the other running members are
// secondaries, and returns the primary. No member may be stalled.
func (s *MongoDBReplicaSet) AwaitHealthy() (primary int) {
	s.t.Helper()
	retry(s.t, "wait for a healthy replica set", func() error {
		var others []int
		for i, m := range s.Members {
			if m.alive() && !m.is("secondary") {
				others = append(others, i)
			}
		}
		if len(others) != 1 || !s.Members[others[0]].is("isWritablePrimary") {
			return fmt.Errorf("the members that are not secondaries are %v, want only a primary", others)
		}
		primary = others[0]
		return nil
	})
	return primary
}
