module github.com/quorumlock/quorum/mw/cronmw

go 1.27.0

require (
	github.com/quorumlock/quorum v0.0.0-20270110095105-29ee6ee8b3a6
	github.com/robfig/cron/v3 v3.0.1
)
