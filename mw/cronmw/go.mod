module github.com/quorumlock/quorum/mw/cronmw

go 1.25.0

require (
	github.com/quorumlock/quorum v0.0.0-20270104100824-befc6682b0f5
	github.com/robfig/cron/v3 v3.0.1
)
