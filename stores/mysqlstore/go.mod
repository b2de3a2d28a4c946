module github.com/quorumlock/quorum/stores/mysqlstore

go 1.27.0

require (
	github.com/go-sql-driver/mysql v1.11.0
	github.com/quorumlock/quorum v0.0.0-20270110015609-b9c9bd42b838
)

require filippo.io/edwards25519 v1.2.0 // indirect
