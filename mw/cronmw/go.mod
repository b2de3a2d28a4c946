module github.com/quorumlock/quorum/mw/cronmw

go 1.25.0

require (
	github.com/quorumlock/quorum v0.0.0-20261231131734-0fe60d0a5ba2
	github.com/robfig/cron/v3 v3.0.1
)
