module github.com/quorumlock/quorum/config

go 1.26.0

require (
	github.com/pelletier/go-toml/v2 v2.2.4
	github.com/quorumlock/quorum v0.0.0-20270105141430-35ff6185b5a7
	go.yaml.in/yaml/v3 v3.0.3
)
