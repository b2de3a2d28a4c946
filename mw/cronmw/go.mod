module github.com/quorumlock/quorum/mw/cronmw

go 1.25.0

require (
	github.com/quorumlock/quorum v0.0.0-20261226061347-83b5c7b9a65c
	github.com/robfig/cron/v3 v3.0.1
)
