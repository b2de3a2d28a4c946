// Package run implements the subcommands that hold a lock for other programs: run, acquire, held and release. It also
// has the hidden subcommands that they start, in run_hold.go, run_parent.go and acquire_renew.go.
package run
