// This program prints the commit of the last release for scripts/compare. The comparison cannot
// import the constant, because it is also built against earlier commits.
package main

import (
	"fmt"

	"github.com/quorumlock/quorum/internal/test/testserver"
)

func main() { fmt.Println(string(testserver.LatestRelease)) }
