// Package dynamostore implements [quorum.Store] in an Amazon DynamoDB table, with the AWS SDK for Go
// v2. It is tested on the emulator dynalite and has not run against AWS. docs/stores/dynamodb.md has the
// IAM policy and the cost of each operation.
//
//	store, err := dynamostore.New("a", dynamodb.NewFromConfig(cfg), "locks")
//
// The table's only key is the string partition key "id"; [Store.Setup] creates such a table. Clients
// need the actions DescribeTable, GetItem, PutItem, DeleteItem and Scan on it. Package [kvstore]
// describes the stored data and why it is safe.
//
// # Time
//
// Votes expire by the Date header of DynamoDB's responses, which has a resolution of one second.
// The clocks of the machines that respond must agree to within another second. Votes and
// quarantines therefore last two seconds longer than requested.
//
// # Table checks
//
// The store describes the table on first use, whenever its record has changed, and every 10 seconds
// while it is in use. It grants nothing on a description that is more than 30 seconds old. A global
// table or a wrong key schema fails with [quorum.ErrUnsupported]. A table that was recreated or
// restored under the same name has a new table ID, which starts a quarantine.
//
// A global table is rejected even if it has only one region or multi-Region strong consistency, so use
// AWS::DynamoDB::Table in CloudFormation. Tables in one region can fail together, so put the tables of a
// set in different regions.
//
// # Requests
//
// An item with one holder is smaller than 1 KB, so each GetItem costs one read unit, and each PutItem one
// write unit, even if its condition fails. Further holders and waiters enlarge the item.
//
// An acquisition or a renewal takes a PutItem and a GetItem, and a release takes a PutItem. A new client
// first adds two GetItems and a DescribeTable. A key that another client used last adds two GetItems and a
// PutItem. If the client's estimate of the server's time is too early, it repeats the write and the read.
// The Date header is rounded down, so that happens in about half of the calls that follow a pause of a
// second or more.
//
// Each pass of the cleanup scans the table twice, and spends one write unit for each page and for each
// deleted lock. DescribeTable counts toward the control plane's limit of 2,500 requests per second.
package dynamostore
