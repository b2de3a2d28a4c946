//go:build unix

package dynamostore_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/dynamodb"
	"github.com/aws/aws-sdk-go-v2/service/dynamodb/types"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/dynamostore"
)

func TestTable(t *testing.T) {
	runAll(t, map[string]func(*testing.T, *testserver.DynaliteServer){
		"a global table is rejected":                    testGlobalTable,
		"a legacy global table is rejected":             testLegacyGlobalTable,
		"a wrong key schema is rejected":                testKeySchema,
		"a foreign item is rejected":                    testForeignItem,
		"a failing check is tolerated for a while":      testFailingCheck,
		"a restored table is quarantined":               testRestore,
		"a missing table is created only on request":    testMissingTable,
		"setup waits until the table is ready":          testSetupWaits,
		"the table identifies the server":               testSameTable,
		"the time is read after a changed item":         testTimeFollowsItem,
		"a response without a date is rejected":         testNoDate,
		"a new client takes over once the vote expires": testTakeover,
	})
}

func wantUnsupported(t *testing.T, s *dynamostore.Store, text string) {
	t.Helper()
	_, err := s.Acquire(t.Context(), request("rejected"))
	if wantError(t, err, text); !errors.Is(err, quorum.ErrUnsupported) {
		t.Errorf("Acquire = %v, want ErrUnsupported", err)
	}
}

func testGlobalTable(t *testing.T, server *testserver.DynaliteServer) {
	for field, value := range map[string]any{
		"Replicas":           []any{map[string]any{"RegionName": "eu-west-1", "ReplicaStatus": "CREATING"}},
		"GlobalTableVersion": "2019.11.21",
	} {
		x, p := proxied(t, server)
		running, holder := x.initialized(t), request("k")
		acceptance.MustAcquire(t, running, holder)
		p.describe(field, value)
		wantUnsupported(t, x.open(t), "global table")
		wantError(t, x.open(t).Setup(t.Context()), "global table")
		p.advance(10 * time.Second)
		for range 2 { // the second call must not fall back to the earlier check
			wantUnsupported(t, running, "global table")
		}
		_, err := running.Extend(t.Context(), holder)
		wantError(t, err, "global table")
		p.heal()
		acceptance.MustExtend(t, running, holder)
	}
}

func testLegacyGlobalTable(t *testing.T, server *testserver.DynaliteServer) {
	x, p := proxied(t, server)
	s := x.initialized(t)
	p.handle("GetItem", func(e *exchange) {
		e.forward()
		if item, ok := e.output["Item"].(map[string]any); ok {
			item["aws:rep:updateregion"] = map[string]any{"S": "eu-west-1"}
		}
	})
	wantUnsupported(t, s, "global table")
}

func testKeySchema(t *testing.T, server *testserver.DynaliteServer) {
	for _, schema := range []string{"pk:S", "id:N", "id:B", "id:S sort:S", "pk:S id:S"} {
		x := missingTable(server.URL())
		in := &dynamodb.CreateTableInput{TableName: &x.name, BillingMode: types.BillingModePayPerRequest}
		for i, key := range strings.Fields(schema) {
			name, kind, _ := strings.Cut(key, ":")
			in.KeySchema = append(in.KeySchema, types.KeySchemaElement{AttributeName: &name, KeyType: []types.KeyType{"HASH", "RANGE"}[i]})
			in.AttributeDefinitions = append(in.AttributeDefinitions, types.AttributeDefinition{AttributeName: &name, AttributeType: types.ScalarAttributeType(kind)})
		}
		_, err := newClient(x.endpoint).CreateTable(t.Context(), in)
		must(t, err)
		wantError(t, x.open(t).Setup(t.Context()), "wrong key schema")
		wantUnsupported(t, x.open(t), "wrong key schema")
	}
}

func testForeignItem(t *testing.T, server *testserver.DynaliteServer) {
	x := newTable(t, server.URL())
	_, err := newClient(x.endpoint).PutItem(t.Context(), &dynamodb.PutItemInput{
		TableName: aws.String(x.name), Item: map[string]types.AttributeValue{"id": &types.AttributeValueMemberS{Value: "test.a"}},
	})
	must(t, err)
	d := x.open(t).Driver()
	_, _, err = d.Get(t.Context(), "test.a")
	wantError(t, err, "dedicated table")
	_, _, err = d.List(t.Context(), "test.", "")
	wantError(t, err, "dedicated table")
}

func testFailingCheck(t *testing.T, server *testserver.DynaliteServer) {
	x, p := proxied(t, server)
	s, holder := x.initialized(t), request("k")
	acceptance.MustAcquire(t, s, holder)
	p.handle("DescribeTable", func(e *exchange) { e.reject(400, "ThrottlingException", "Rate exceeded") })
	p.advance(20 * time.Second)
	acceptance.MustExtend(t, s, holder)
	p.requests()
	acceptance.MustExtend(t, s, holder)
	if got := p.requests(); strings.Contains(got, "DescribeTable") {
		t.Errorf("the table was checked twice in one second: %s", got)
	}
	p.advance(10 * time.Second)
	_, err := s.Extend(t.Context(), holder)
	wantError(t, err, "throttled")
	p.heal()
	acceptance.MustExtend(t, s, holder)
}

// The backup lacks a vote, so the restored table must not grant that lock.
func testRestore(t *testing.T, server *testserver.DynaliteServer) {
	for name, client := range map[string]func(table, *proxy, *dynamostore.Store) *dynamostore.Store{
		"new client": func(x table, _ *proxy, _ *dynamostore.Store) *dynamostore.Store { return x.open(t) },
		"idle client": func(_ table, p *proxy, s *dynamostore.Store) *dynamostore.Store {
			p.advance(10 * time.Second)
			return s
		},
		"client that found the table missing": func(_ table, p *proxy, s *dynamostore.Store) *dynamostore.Store {
			p.handle("", func(e *exchange) { e.reject(400, "ResourceNotFoundException", "Requested resource not found") })
			_, err := s.Inspect(t.Context(), request("k"))
			wantError(t, err, "does not exist")
			p.heal()
			return s
		},
	} {
		x, p := proxied(t, server)
		s := x.initialized(t)
		acceptance.MustAcquire(t, s, request("first")) // not a key that starts a cleanup, whose requests would race with the restore
		restore := x.backup(t)
		acceptance.MustAcquire(t, x.open(t), request("k"))
		restore()
		if _, err := client(x, p, s).Acquire(t.Context(), request("k")); quorum.OutcomeOf(err) != quorum.OutcomeQuarantined {
			t.Errorf("%s: Acquire = %v, want a quarantine", name, err)
		}
	}
}

func testMissingTable(t *testing.T, server *testserver.DynaliteServer) {
	x := missingTable(server.URL())
	_, err := acceptance.MustOpen(t, dynamostore.Opener(), x.dsn()).Acquire(t.Context(), request("k"))
	wantError(t, err, x.name, "us-east-1", "create=true")
	acceptance.WantOutcome(t, err, quorum.OutcomeUndelivered)
	var clients sync.WaitGroup
	for range 4 {
		s := acceptance.MustOpen(t, dynamostore.Opener(), x.dsn()+"&create=true")
		clients.Go(func() { // ends with the call
			if _, err := s.Acquire(t.Context(), request("k")); quorum.OutcomeOf(err) != quorum.OutcomeQuarantined {
				t.Errorf("Acquire = %v, want the quarantine of a new table", err)
			}
		})
	}
	clients.Wait()
}

func testSetupWaits(t *testing.T, server *testserver.DynaliteServer) {
	x, p := proxied(t, server)
	var calls atomic.Int32
	p.handle("DescribeTable", func(e *exchange) {
		switch e.forward(); calls.Add(1) {
		case 1, 2: // the description is eventually consistent
			e.reject(400, "ResourceNotFoundException", "Requested resource not found")
		case 3:
			e.output["Table"].(map[string]any)["TableStatus"] = "CREATING"
		}
	})
	p.requests()
	must(t, x.open(t).Setup(t.Context()))
	if got, want := p.requests(), "DescribeTable CreateTable DescribeTable DescribeTable DescribeTable"; got != want {
		t.Errorf("Setup sent %s, want %s", got, want)
	}
	p.describe("TableStatus", "DELETING")
	_, err := x.open(t).Acquire(t.Context(), request("k"))
	wantError(t, err, "DELETING")
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if err := x.open(t).Setup(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Setup = %v, want DeadlineExceeded", err)
	}
}

func testSameTable(t *testing.T, server *testserver.DynaliteServer) {
	x := newTable(t, server.URL())
	_, first, err := x.open(t).Driver().Get(t.Context(), "test.a")
	must(t, err)
	_, same, err := x.open(t).Driver().Get(t.Context(), "test.a")
	must(t, err)
	_, other, err := newTable(t, server.URL()).open(t).Driver().Get(t.Context(), "test.a")
	must(t, err)
	if first.Server == "" || same.Server != first.Server || other.Server == first.Server {
		t.Errorf("got the servers %q and %q for one table, and %q for another", first.Server, same.Server, other.Server)
	}
}

// The item changes after the Date header of its response was generated, but before it is read.
func testTimeFollowsItem(t *testing.T, server *testserver.DynaliteServer) {
	x, p := proxied(t, server)
	d, direct := x.open(t).Driver(), table{server.URL(), x.name}.open(t).Driver()
	version := ""
	for _, change := range []string{"create", "replace", "delete"} {
		_, _, err := d.Get(t.Context(), "test.a")
		must(t, err)
		changed := make(chan time.Time, 1)
		p.handle("GetItem", func(e *exchange) {
			at := p.advance(5 * time.Second)
			var err error
			if change == "delete" {
				err = direct.Delete(t.Context(), "test.a", version)
			} else {
				version, err = direct.Put(t.Context(), "test.a", []byte(change), version)
			}
			if err != nil {
				t.Error(err)
			}
			changed <- at
			e.forward()
		})
		_, status, err := d.Get(t.Context(), "test.a")
		must(t, err)
		if at := <-changed; status.Time.Before(at) {
			t.Errorf("%s: the time is %v, but the item changed at %v", change, status.Time, at)
		}
		p.heal()
	}
}

func testNoDate(t *testing.T, server *testserver.DynaliteServer) {
	for _, operation := range []string{"GetItem", "DescribeTable"} {
		x, p := proxied(t, server)
		p.handle(operation, func(e *exchange) { e.forward(); e.header["Date"] = nil })
		wantUnsupported(t, x.open(t), "Date header")
	}
}

func testTakeover(t *testing.T, server *testserver.DynaliteServer) {
	x, p := proxied(t, server)
	x.initialized(t)
	crashed := acceptance.MustAcquire(t, x.open(t), request("k")) // a new client reads the time instead of estimating it
	p.advance(ttl + time.Second)
	if _, err := x.open(t).Acquire(t.Context(), request("k")); !errors.Is(err, quorum.ErrHeld) {
		t.Fatalf("Acquire within the uncertainty = %v, want ErrHeld", err)
	}
	p.advance(time.Second)
	if next := acceptance.MustAcquire(t, x.open(t), request("k")); next.Token <= crashed.Token {
		t.Errorf("token %d after %d", next.Token, crashed.Token)
	}
}
