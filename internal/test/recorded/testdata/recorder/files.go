package main

import (
	"strings"

	"github.com/quorumlock/quorum/stores/filestore"
)

func record(dsn string) {
	recordStore(open(filestore.Opener(), dsn), func() [][]string { return directoryItems(strings.TrimPrefix(dsn, "file:")) })
}
