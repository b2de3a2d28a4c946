module github.com/quorumlock/quorum/internal/test/simulation

go 1.26.7

// In the workspace these directories stand in for the versions that the nested modules require.
replace (
	github.com/quorumlock/quorum => ../../..
	github.com/quorumlock/quorum/config => ../../../config
)

require (
	github.com/quorumlock/quorum v0.0.0
	github.com/quorumlock/quorum/config v0.0.0
)
