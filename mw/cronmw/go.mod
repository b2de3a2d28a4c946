module github.com/quorumlock/quorum/mw/cronmw

go 1.27.0

require (
	github.com/quorumlock/quorum v0.0.0-20270108211059-6509ab2a7a93
	github.com/robfig/cron/v3 v3.0.1
)
