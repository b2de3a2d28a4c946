// This program records the data that a release stores. It is compiled against that release, from
// main.go, store.go and the files of one kind of recording, so it may use only the public API.
//
// Usage: recorder OUTPUT DSN
package main

import (
	"context"
	"fmt"
	"log"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorumlock/quorum/clock"
)

var (
	ctx   = context.Background()
	notes = map[string]any{}
)

func main() {
	log.SetFlags(log.Lshortfile)
	record(os.Args[2])
}

// save writes the notes and the items to a file whose name is OUTPUT and a suffix.
func save(suffix string, items [][]string) {
	notes["time"], notes["uptime"] = time.Now().UnixMicro(), int64(clock.Machine().Now())
	var text strings.Builder
	for _, name := range slices.Sorted(maps.Keys(notes)) {
		fmt.Fprintf(&text, "note %q %q\n", name, fmt.Sprint(notes[name]))
	}
	for _, fields := range items {
		text.WriteString("item")
		for _, field := range fields {
			text.WriteString(" " + strconv.Quote(field))
		}
		text.WriteString("\n")
	}
	check(os.WriteFile(os.Args[1]+suffix+".txt", []byte(text.String()), 0o666))
}

func bootID() string {
	return strings.TrimSpace(string(must(os.ReadFile("/proc/sys/kernel/random/boot_id"))))
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}
