module github.com/quorumlock/quorum/mw/cronmw

go 1.27.0

require (
	github.com/quorumlock/quorum v0.0.0-20270110015609-b9c9bd42b838
	github.com/robfig/cron/v3 v3.0.1
)
