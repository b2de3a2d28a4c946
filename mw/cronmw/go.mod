module github.com/quorumlock/quorum/mw/cronmw

go 1.25.0

require (
	github.com/quorumlock/quorum v0.0.0-20261229233144-3c24d38528d9
	github.com/robfig/cron/v3 v3.0.1
)
