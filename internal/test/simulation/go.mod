module github.com/quorumlock/quorum/internal/test/simulation

go 1.27.0

// In the workspace these directories stand in for the versions that the nested modules require.
replace (
	github.com/quorumlock/quorum => ../../..
	github.com/quorumlock/quorum/config => ../../../config
)

require (
	github.com/quorumlock/quorum v0.0.0
	github.com/quorumlock/quorum/config v0.0.0
)

require (
	github.com/pelletier/go-toml/v2 v2.4.3 // indirect
	go.yaml.in/yaml/v4 v4.0.0 // indirect
)
