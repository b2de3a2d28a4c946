module github.com/quorumlock/quorum/mw/cronmw

go 1.27.0

require (
	github.com/quorumlock/quorum v0.0.0-20270108173853-e286acb59706
	github.com/robfig/cron/v3 v3.0.1
)
