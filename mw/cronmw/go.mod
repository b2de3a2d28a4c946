module github.com/quorumlock/quorum/mw/cronmw

go 1.27.0

require (
	github.com/quorumlock/quorum v0.0.0-20270109234541-7425b3f7b456
	github.com/robfig/cron/v3 v3.0.1
)
