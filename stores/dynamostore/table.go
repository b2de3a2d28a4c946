package dynamostore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awsmiddleware "github.com/aws/aws-sdk-go-v2/aws/middleware"
	"github.com/aws/aws-sdk-go-v2/service/dynamodb"
	"github.com/aws/aws-sdk-go-v2/service/dynamodb/types"
	"github.com/aws/smithy-go/middleware"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/kvstore"
)

// Reads and writes do not show whether a table is still safe for locks. For example, a table that was restored under
// the same name lacks the latest votes, and a global table accepts conflicting writes in two regions. The driver
// therefore describes the table regularly: a new table ID starts a quarantine, and an unsupported table fails every
// call.

const (
	// DescribeTable has a low quota for the whole account, so its result is cached. The age is measured
	// on the server's clock, which also advances while the client is suspended.
	refreshAge = 10 * time.Second // one call per second tries to refresh the result
	maxAge     = 30 * time.Second // every call must

	setupLimit = 5 * time.Minute
	setupPoll  = 250 * time.Millisecond
)

var (
	errNoTable  = errors.New("does not exist or is not ready")
	errNotReady = errors.New("is not ready")
)

// check is the result of a successful check of the table. It is immutable.
type check struct {
	status  kvstore.Status
	version string // of the last item that was read before the check
}

// status returns a status that was read no earlier than the last item of a Get. That item has the
// given version and came in a response with the given date. known was loaded before it was requested.
//
// A server may generate the Date header before it reads the item, so in general the time needs another
// request, which is DescribeTable. The last item is the store's record, however, which rarely changes.
// Versions do not repeat, so if known has the same version, the item already had it when the request was
// sent. The read then counts as made at that instant, which precedes the date.
func (d *driver) status(ctx context.Context, known *check, version string, date time.Time) (kvstore.Status, error) {
	var cached kvstore.Status
	var age time.Duration
	usable := known != nil && version != "" && version == known.version
	if usable {
		cached, age = known.status, date.Sub(known.status.Time).Abs()
		cached.Time, usable = date, age <= maxAge-uncertainty
	}
	if usable && (age < refreshAge || d.refreshed.Swap(date.Unix()) == date.Unix()) {
		return cached, nil
	}
	status, err := d.describe(ctx)
	if err == nil {
		d.checked.Store(&check{status, version})
	} else if usable && d.checked.Load() == known { // the failure says nothing about the table
		return cached, nil
	}
	return status, err
}

// describe checks the table. Its ID is the epoch, because a restore always creates a new table.
func (d *driver) describe(ctx context.Context) (kvstore.Status, error) {
	out, err := d.client.DescribeTable(ctx, &dynamodb.DescribeTableInput{TableName: &d.table}, forRead)
	if err != nil {
		return kvstore.Status{}, d.fail(err)
	}
	if err := d.validate(out.Table); err != nil {
		d.checked.Store(nil)
		return kvstore.Status{}, err
	}
	date, err := dateOf(out.ResultMetadata)
	id := aws.ToString(out.Table.TableId)
	return kvstore.Status{Time: date, Epoch: id, Server: id}, err
}

func (d *driver) validate(t *types.TableDescription) error {
	isKey := func(a types.AttributeDefinition) bool {
		return aws.ToString(a.AttributeName) == keyAttribute && a.AttributeType == types.ScalarAttributeTypeS
	}
	switch {
	case t == nil:
		return fmt.Errorf("%w: the response does not describe table %s; check the endpoint", quorum.ErrUnsupported, d.table)
	case len(t.Replicas) > 0 || aws.ToString(t.GlobalTableVersion) != "":
		return d.globalTableError()
	case t.TableStatus == types.TableStatusCreating || t.TableStatus == types.TableStatusDeleting:
		return fmt.Errorf("table %s %w: its status is %s; try again later", d.table, errNotReady, t.TableStatus)
	case len(t.KeySchema) != 1 || aws.ToString(t.KeySchema[0].AttributeName) != keyAttribute || !slices.ContainsFunc(t.AttributeDefinitions, isKey):
		return fmt.Errorf("%w: table %s has the wrong key schema; use a table with the string partition key %q and no sort key",
			quorum.ErrUnsupported, d.table, keyAttribute)
	}
	return nil
}

func (d *driver) globalTableError() error {
	return fmt.Errorf("%w: %s is a global table, whose replicas could each grant the same lock; use a table without replicas, "+
		"or combine separate tables in several regions into a quorum", quorum.ErrUnsupported, d.table)
}

func dateOf(response middleware.Metadata) (time.Time, error) {
	date, ok := awsmiddleware.GetServerTime(response)
	if !ok {
		return date, fmt.Errorf("%w: the response has no valid Date header, which locks need to expire; check the endpoint and any proxy",
			quorum.ErrUnsupported)
	}
	return date, nil
}

// setup implements [Store.Setup].
func (d *driver) setup(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, setupLimit)
	defer cancel()
	for created := false; ; {
		_, err := d.describe(ctx)
		missing := errors.Is(err, errNoTable)
		if !missing && !errors.Is(err, errNotReady) {
			return err
		}
		if missing && !created { // DescribeTable is eventually consistent, so it may miss a new table
			if err := d.createTable(ctx); err != nil {
				return err
			}
			created = true
			continue
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("table %s %w; try again later: %w", d.table, errNotReady, ctx.Err())
		case <-time.After(setupPoll):
		}
	}
}

func (d *driver) createTable(ctx context.Context) error {
	_, err := d.client.CreateTable(ctx, &dynamodb.CreateTableInput{
		TableName: &d.table, BillingMode: types.BillingModePayPerRequest,
		KeySchema:            []types.KeySchemaElement{{AttributeName: aws.String(keyAttribute), KeyType: types.KeyTypeHash}},
		AttributeDefinitions: []types.AttributeDefinition{{AttributeName: aws.String(keyAttribute), AttributeType: types.ScalarAttributeTypeS}},
	}, forWrite)
	if err == nil || codeOf(err) == "ResourceInUseException" { // another client has created it
		return nil
	}
	return d.fail(err)
}
