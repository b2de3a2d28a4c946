// Package scenario parses scenario files, which describe the stores, clients, faults and workload
// of a simulation. The failure modes of quorum sim explain use this format and serve as examples.
// The package comment of cmd/quorum documents the format.
package scenario
