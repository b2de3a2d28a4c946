package dynamostore

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws/arn"
	"github.com/aws/aws-sdk-go-v2/service/dynamodb"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/kvstore"
)

// uncertainty is the resolution of the Date header plus the assumed skew between DynamoDB's
// machines. All clients of a table must use the same value, so it must never change.
const uncertainty = 2 * time.Second

// Store is a quorum member in one DynamoDB table. It is safe for concurrent use.
type Store struct {
	*kvstore.Store
	driver *driver
}

// New returns a store in a table, which is given by its name or ARN. All clients of the table must use
// the same store name. New performs no I/O, and Close leaves the client open.
//
// For its own requests, the store disables endpoint discovery and replaces the client's retry policy,
// because a write must be sent only once. The client's HTTPClient and middleware must not resend
// requests either. If its credentials come from a service such as STS, give its AWS configuration an
// HTTP client with a timeout. The SDK sets none, so one stalled request for credentials would block all calls.
func New(name string, client *dynamodb.Client, table string) (*Store, error) {
	if client == nil {
		return nil, fmt.Errorf("%w: dynamodb store %s has no client", quorum.ErrInvalidOption, name)
	}
	return newStore(name, &driver{client: client, table: table, closeIdle: func() {}})
}

func newStore(name string, d *driver) (*Store, error) {
	table, _ := splitARN(d.table)
	if valid, _ := regexp.MatchString(`^[\w.-]{3,255}$`, table); !valid { // the pattern is valid
		return nil, fmt.Errorf("%w: invalid DynamoDB table name %q; use 3 to 255 letters, digits, underscores, hyphens and dots, or the table's ARN",
			quorum.ErrInvalidOption, d.table)
	}
	store, err := kvstore.New(name, d, kvstore.Config{
		Kind: "dynamodb", Uncertainty: uncertainty, Cost: 2, MinTTL: time.Second,
		Poll:  50 * time.Millisecond, // reads are billed
		Close: func() error { d.closeIdle(); return nil },
	})
	if err != nil {
		return nil, err
	}
	return &Store{store, d}, nil
}

// splitARN returns the name and the region in a table's ARN. Any other text is a name without a region.
func splitARN(table string) (name, region string) {
	a, err := arn.Parse(table)
	if name, ok := strings.CutPrefix(a.Resource, "table/"); ok && err == nil && a.Service == "dynamodb" {
		return name, a.Region
	}
	return table, ""
}

// Setup creates the table with on-demand capacity unless it exists, waits up to five minutes until
// it is ready, and checks it. Only the creation needs the action dynamodb:CreateTable. Several
// clients may call Setup concurrently.
func (s *Store) Setup(ctx context.Context) error {
	if err := s.driver.setup(ctx); err != nil {
		return fmt.Errorf("dynamodb store %s: setup: %w", s.Name(), err)
	}
	return nil
}
