module github.com/quorumlock/quorum/mw/cronmw

go 1.25.0

require (
	github.com/quorumlock/quorum v0.0.0-20270105024339-19656ccc5d8d
	github.com/robfig/cron/v3 v3.0.1
)
