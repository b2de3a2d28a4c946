module github.com/quorumlock/quorum/mw/gocronmw

go 1.27.0

require (
	github.com/go-co-op/gocron/v2 v2.23.2
	github.com/google/uuid v1.6.0
	github.com/jonboulle/clockwork v0.5.0
	github.com/quorumlock/quorum v0.0.0-20270110095105-29ee6ee8b3a6
	github.com/robfig/cron/v3 v3.0.1
)
