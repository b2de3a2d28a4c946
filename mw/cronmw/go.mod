module github.com/quorumlock/quorum/mw/cronmw

go 1.25.0

require (
	github.com/quorumlock/quorum v0.0.0-20270104180811-4cd43928d0d1
	github.com/robfig/cron/v3 v3.0.1
)
