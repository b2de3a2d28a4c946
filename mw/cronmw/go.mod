module github.com/quorumlock/quorum/mw/cronmw

go 1.27.0

require (
	github.com/quorumlock/quorum v0.0.0-20270109232526-bb438a3cdc05
	github.com/robfig/cron/v3 v3.0.1
)
