// Package contract checks every way to run under a lock against the behavior of the plain lock. Its
// test is a table in virtual time: rows_test.go has the primitives, columns_test.go the properties, and
// exceptions_test.go the cells that differ deliberately. reads_test.go is a second table, for the calls that
// only query the stores.
//
//	go test -run 'Contract/Slots/Wait' ./internal/test/contract
package contract
