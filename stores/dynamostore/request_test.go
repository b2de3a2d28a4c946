//go:build unix

package dynamostore_test

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	"github.com/aws/aws-sdk-go-v2/service/dynamodb"
	"github.com/aws/smithy-go"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/dynamostore"
	"github.com/quorumlock/quorum/stores/kvstore"
)

func TestRequests(t *testing.T) {
	runAll(t, map[string]func(*testing.T, *testserver.DynaliteServer){
		"a write is sent once":               testWriteIsSentOnce,
		"a read is retried once":             testReadIsRetried,
		"reads are consistent":               testConsistentReads,
		"items have no number for a TTL":     testNoNumbers,
		"rejections have remedies":           testRejections,
		"credential failures hide secrets":   testCredentialFailures,
		"the documented policy is minimal":   testPolicy,
		"a call returns when it is canceled": testCancel,
	})
}

func testWriteIsSentOnce(t *testing.T, server *testserver.DynaliteServer) {
	x, p := proxied(t, server)
	owned, _ := quorum.As[*dynamostore.Store](acceptance.MustOpen(t, dynamostore.Opener(), x.dsn()))
	for client, s := range map[string]*dynamostore.Store{
		"DSN":     owned,
		"default": x.open(t),
		"eager": x.open(t, func(o *dynamodb.Options) {
			o.RetryMaxAttempts, o.Retryer, o.HTTPClient = 5, retry.NewAdaptiveMode(), &http.Client{Transport: &http.Transport{}}
		}),
	} {
		for fault, inject := range map[string]func(*exchange){
			"status 500":        func(e *exchange) { e.reject(500, "InternalServerError", "") },
			"status 503":        func(e *exchange) { e.reject(503, "ServiceUnavailable", "") },
			"closed connection": func(e *exchange) { e.status = 0 },
			"redirect":          func(e *exchange) { e.status = 307; e.header.Set("Location", p.URL) },
		} {
			d := s.Driver()
			p.heal()
			_, _, err := d.Get(t.Context(), "test.a") // net/http replays requests only on reused connections
			must(t, err)
			p.handle("", func(e *exchange) { e.forward(); e.output = map[string]any{}; inject(e) })
			p.requests()
			_, putErr := d.Put(t.Context(), "test.a", []byte("1"), "")
			for _, err := range []error{putErr, d.Delete(t.Context(), "test.a", "old")} {
				if err == nil || quorum.OutcomeOf(err) != quorum.OutcomeUnknown {
					t.Errorf("%s client, %s: got %v, want an unknown outcome", client, fault, err)
				}
			}
			if got := p.requests(); got != "PutItem DeleteItem" {
				t.Errorf("%s client, %s: sent %s, want each write once", client, fault, got)
			}
		}
	}
}

func testReadIsRetried(t *testing.T, server *testserver.DynaliteServer) {
	x, p := proxied(t, server)
	var calls atomic.Int32
	p.handle("GetItem", func(e *exchange) {
		if e.forward(); calls.Add(1) != 2 {
			e.reject(500, "InternalServerError", "")
		}
	})
	d := x.open(t).Driver()
	_, _, err := d.Get(t.Context(), "test.a")
	must(t, err)
	if _, _, err = d.Get(t.Context(), "test.a"); err == nil || calls.Load() != 4 {
		t.Errorf("Get = %v after %d requests in total, want an error after 4", err, calls.Load())
	}
}

// dynalite's reads are always consistent, so only the requests show a mistake.
func testConsistentReads(t *testing.T, server *testserver.DynaliteServer) {
	x, p := proxied(t, server)
	p.handle("", func(e *exchange) {
		if e.forward(); (e.operation == "GetItem" || e.operation == "Scan") && e.input["ConsistentRead"] != true {
			t.Errorf("%s is eventually consistent: %v", e.operation, e.input)
		}
	})
	if errs := acceptance.CollectErrors(t, x.open(t)); errs != "" || !strings.Contains(p.requests(), "Scan") {
		t.Errorf("got no Scan, or the errors %q", errs)
	}
}

func testNoNumbers(t *testing.T, server *testserver.DynaliteServer) {
	x, p := proxied(t, server)
	p.handle("PutItem", func(e *exchange) {
		for name, value := range e.input["Item"].(map[string]any) {
			if value.(map[string]any)["N"] != nil {
				t.Errorf("DynamoDB could expire items by the attribute %s", name)
			}
		}
		e.forward()
	})
	acceptance.MustAcquire(t, x.initialized(t), request("k"))
}

func testRejections(t *testing.T, server *testserver.DynaliteServer) {
	x, p := proxied(t, server)
	s := x.initialized(t)
	for code, remedy := range map[string]string{
		"ProvisionedThroughputExceededException": "raise its capacity",
		"ThrottlingException":                    "raise its capacity",
		"RequestLimitExceeded":                   "raise its capacity",
		"AccessDeniedException":                  "IAM policy",
		"UnrecognizedClientException":            "check the access key",
		"InvalidSignatureException":              "check the access key",
		"IncompleteSignatureException":           "check the access key",
		"MissingAuthenticationTokenException":    "check the access key",
		"ExpiredTokenException":                  "check the access key",
	} {
		message := "rejected"
		if remedy == "check the access key" {
			message = "The Canonical String should have been x-amz-security-token:hunter2"
		}
		p.handle("PutItem", func(e *exchange) { e.reject(400, code, message) })
		_, err := s.Acquire(t.Context(), request("k"))
		wantError(t, err, code, remedy)
		if errors.Is(err, kvstore.ErrThrottled) != (remedy == "raise its capacity") {
			t.Errorf("%s is misclassified as to throttling: %v", code, err)
		}
		acceptance.WantOutcome(t, err, quorum.OutcomeUndelivered)
		if denied := remedy != "raise its capacity"; errors.Is(err, fs.ErrPermission) != denied || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%v; want no secret, and ErrPermission: %v", err, denied)
		}
	}
}

func testCredentialFailures(t *testing.T, server *testserver.DynaliteServer) {
	x := newTable(t, server.URL())
	for cause, provider := range map[string]aws.CredentialsProvider{
		"credential_process": processcreds.NewProvider("echo hunter2"),
		"no role":            aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) { return aws.Credentials{}, errors.New("no role") }),
		"SignatureDoesNotMatch": aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
			return aws.Credentials{}, &smithy.GenericAPIError{Code: "SignatureDoesNotMatch", Message: "x-amz-security-token:hunter2"}
		}),
	} {
		s := x.open(t, func(o *dynamodb.Options) { o.Credentials = aws.NewCredentialsCache(provider) })
		_, err := s.Driver().Put(t.Context(), "test.a", []byte("1"), "")
		wantError(t, err, "cannot get AWS credentials", cause)
		if acceptance.WantOutcome(t, err, quorum.OutcomeUndelivered); strings.Contains(err.Error(), "hunter2") {
			t.Errorf("the error shows a secret: %v", err)
		}
	}
}

// On a slow machine the store reads instead of estimating the time, so the count is repeated.
// The requests are exact, because the package documentation and docs/stores/dynamodb.md list them.
func TestRequestsPerLock(t *testing.T) {
	server := testserver.Dynalite(t)
	acceptance.Await(t, "the documented requests", func() bool {
		x, p := proxied(t, server)
		other := x.initialized(t)
		acceptance.MustAcquire(t, other, request("first"))
		_ = other.Close() // ends its cleanup
		p.handle("PutItem", func(e *exchange) {
			if text, _ := json.Marshal(e.input["Item"]); len(text) > 1000 {
				t.Errorf("an item of %d bytes in JSON may cost more than one capacity unit", len(text))
			}
			e.forward()
		})
		s, r, documented := x.open(t), request("k"), true
		step := func(name, want string, do func()) {
			p.requests()
			do()
			got := p.requests()
			t.Logf("%s: %s", name, got)
			documented = documented && got == want
		}
		acquire := func() { r = request("k"); r.TTL /= 2; acceptance.MustAcquire(t, s, r) }
		extend := func() { r.TTL = ttl; acceptance.MustExtend(t, s, r) } // changes the expiry although the clock is stopped
		step("new client", "GetItem GetItem DescribeTable PutItem GetItem", acquire)
		step("renewal", "PutItem GetItem", extend)
		step("release", "PutItem", func() { acceptance.MustRelease(t, s, r) })
		step("acquisition", "PutItem GetItem", acquire)
		p.advance(2 * time.Second)
		step("renewal with a low estimate", "PutItem GetItem PutItem GetItem", extend)
		acceptance.MustRelease(t, s, r)
		other, r = x.open(t), request("k")
		acceptance.MustAcquire(t, other, r)
		acceptance.MustRelease(t, other, r)
		step("key that another client used last", "PutItem GetItem GetItem PutItem GetItem", acquire)
		return documented
	})
}

// dynalite has no access control, so the proxy enforces the actions of the policy.
func testPolicy(t *testing.T, server *testserver.DynaliteServer) {
	page, err := os.ReadFile("../../docs/stores/dynamodb.md")
	must(t, err)
	_, block, _ := strings.Cut(string(page), "```json")
	var policy struct{ Statement []struct{ Action []string } }
	must(t, json.NewDecoder(strings.NewReader(block)).Decode(&policy))
	allowed := policy.Statement[0].Action
	x, p := proxied(t, server)
	p.handle("", func(e *exchange) {
		if e.forward(); !slices.Contains(allowed, "dynamodb:"+e.operation) {
			t.Errorf("the policy does not allow %s", e.operation)
		}
	})
	p.requests()
	must(t, x.open(t).Setup(t.Context()))
	acceptance.BasicOperations(t, func() quorum.Store { return x.open(t) })
	l, used := acceptance.Locker(t, x.open(t), quorum.TTL(ttl), quorum.MaxTTL(ttl), quorum.CallLimit(15*time.Second)), ""
	acceptance.Await(t, "the cleanup to use the remaining actions", func() bool {
		p.advance(time.Hour)
		acceptance.Cycle(t, l, "later")
		used += " " + p.requests()
		return !slices.ContainsFunc(allowed, func(a string) bool { return !strings.Contains(used, strings.TrimPrefix(a, "dynamodb:")) })
	})
}

func testCancel(t *testing.T, server *testserver.DynaliteServer) {
	x, p := proxied(t, server)
	for _, operation := range []string{"GetItem", "DescribeTable", "PutItem"} {
		ctx, cancel := context.WithCancel(t.Context())
		p.handle(operation, func(*exchange) { cancel(); <-t.Context().Done() })
		if _, err := x.open(t).Acquire(ctx, request("k")); !errors.Is(err, context.Canceled) {
			t.Errorf("Acquire that is canceled during %s = %v, want Canceled", operation, err)
		}
		cancel()
	}
}
