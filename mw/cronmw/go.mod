module github.com/quorumlock/quorum/mw/cronmw

go 1.27.0

require (
	github.com/quorumlock/quorum v0.0.0-20270110073839-df44e23bcc3c
	github.com/robfig/cron/v3 v3.0.1
)
