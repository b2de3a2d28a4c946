module github.com/quorumlock/quorum/stores/pgstore

go 1.27.0

require (
	github.com/jackc/pgservicefile v0.0.0-20240606120523-5a60cdf6a761
	github.com/jackc/pgx/v5 v5.14.1
	github.com/quorumlock/quorum v0.0.0-20270110095105-29ee6ee8b3a6
	golang.org/x/sync v0.25.0
)

require (
	github.com/jackc/pgpassfile v1.0.0 // indirect
	github.com/jackc/puddle/v2 v2.2.4 // indirect
	golang.org/x/text v0.41.0 // indirect
)
