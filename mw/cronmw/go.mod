module github.com/quorumlock/quorum/mw/cronmw

go 1.25.0

require (
	github.com/quorumlock/quorum v0.0.0-20270104174747-e8e2184b98c1
	github.com/robfig/cron/v3 v3.0.1
)
