// Command missing prints the programs among its arguments that the tests cannot find.
// scripts/servers uses it to decide what to install.
package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"

	"github.com/quorumlock/quorum/internal/test/testserver"
)

func main() {
	for _, name := range os.Args[1:] {
		if _, err := testserver.Find(name); errors.Is(err, exec.ErrNotFound) {
			fmt.Println(name)
		} else if err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	}
}
