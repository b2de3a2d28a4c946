// Package growth measures how the cost of quorum grows with the size of a workload, for the table of
// sizes in docs/reference/performance.md. It consists of benchmarks only, which run if -stores is set:
//
//	QUORUM_INTEGRATION=1 go test ./bench/growth -bench . -benchtime 1x -timeout 1h -stores redis,postgres,etcd
//
// Each benchmark runs its workload once per store and size, and reports the cost of one unit of work.
// The costs are counts, so a busy machine distorts them only by causing retries.
package growth
