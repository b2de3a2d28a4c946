module github.com/quorumlock/quorum/mw/cronmw

go 1.25.0

require (
	github.com/quorumlock/quorum v0.0.0-20261231030251-67c9b4c58b87
	github.com/robfig/cron/v3 v3.0.1
)
