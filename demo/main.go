// Demo shows a quorum, a quarantine, a rollback and fencing, and checks every result. It
// needs no server and no dependencies beyond the library's:
//
//	go run github.com/quorumlock/quorum/demo@latest
package main

import (
	"context"
	"fmt"
	"os"

	"github.com/quorumlock/quorum/internal/sim/demo"
)

func main() {
	if err := (demo.Story{}).Run(context.Background(), os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "demo:", err)
		os.Exit(1)
	}
}
