module github.com/quorumlock/quorum/mw/cronmw

go 1.25.0

require (
	github.com/quorumlock/quorum v0.0.0-20261225232530-e9d23b5f079c
	github.com/robfig/cron/v3 v3.0.1
)
