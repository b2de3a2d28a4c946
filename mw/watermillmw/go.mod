module github.com/quorumlock/quorum/mw/watermillmw

go 1.27.0

require (
	github.com/ThreeDotsLabs/watermill v1.5.3
	github.com/quorumlock/quorum v0.0.0-20270110095105-29ee6ee8b3a6
)

require (
	github.com/cenkalti/backoff/v5 v5.0.3 // indirect
	github.com/google/uuid v1.6.0 // indirect
	github.com/lithammer/shortuuid/v3 v3.0.7 // indirect
	github.com/oklog/ulid v1.3.1 // indirect
	github.com/pkg/errors v0.9.1 // indirect
	github.com/sony/gobreaker v1.0.0 // indirect
)
