// Package handover gives the CLI the engine's functions for marshaled leases.
// Frozen: released modules import this package. See "Frozen packages" in CONTRIBUTING.md.
package handover

import "github.com/quorumlock/quorum/internal/engine/handover"

type Summary = handover.Summary

var (
	Summarize = handover.Summarize
	WithToken = handover.WithToken
)
