//go:build linux

package main

import (
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
)

// beginInheriting starts quorum run with a file of --config that inherits its stores from site.
func beginInheriting(t *testing.T, site string, args ...string) *running {
	t.Helper()
	command := []string{"run", "--config", write(t, "job.yaml", "label: job")}
	return beginAfter(t, "", "export QUORUM_CONFIG="+site, slices.Concat(command, shortLeases, args)...)
}

func TestEmptyNewListKeepsInheritedStores(t *testing.T) {
	t.Parallel()
	store := directories(t, "a")[0]
	site := write(t, "site.yaml", "stores: "+store)
	hold(t, store, "key", shortLeases...)
	beginInheriting(t, site, "--try", "--new-stores-file", write(t, "new-stores", ""), "key", "--", "true").expect(exit.Held)
}

func TestRunFollowsEditsOfInheritedStores(t *testing.T) {
	t.Parallel()
	all := directories(t, "a", "b")
	site := write(t, "site.yaml", "stores: "+all[0])
	holder := beginInheriting(t, site, "key", "--", "sh", "-c", "echo started; exec sleep 1000")
	eventually(t, time.Minute, "the job to start", func() bool { return holder.stdout.String() != "" })

	putLines(t, site, "stores: "+all[0], "new_stores: "+all[1])
	applyOnceFollowed(t, "--config", site, "--max-ttl", shortTTL.String())
	putLines(t, site, "stores: "+all[1])
	beginInheriting(t, site, "--try", "key", "--", "true").expect(exit.Held)
}

func TestCommandInheritsTheConfigurationFile(t *testing.T) {
	t.Parallel()
	site, job := write(t, "site.yaml", "label: site"), write(t, "job.yaml", "label: job")
	prelude := "export QUORUM_CONFIG=" + site + "; cd " + filepath.Dir(job)
	for flag, want := range map[string]string{"--config=job.yaml": job, "--config=": site} {
		r := beginAfter(t, stores(t), prelude, "run", flag, "key", "--", "printenv", "QUORUM_CONFIG").expect(0)
		if got := r.stdout.String(); got != want+"\n" {
			t.Errorf("with %s, QUORUM_CONFIG is %q, want %q", flag, got, want)
		}
	}
}
