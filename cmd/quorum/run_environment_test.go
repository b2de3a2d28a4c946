//go:build linux

package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

// runScript runs a shell script in dir, with quorum in its PATH.
func runScript(t *testing.T, dir, script string) *running {
	t.Helper()
	cmd := testserver.Command(t, "sh", "-c", script)
	cmd.Dir = dir
	return start(t, cmd, append(environment(""), "PATH="+filepath.Dir(binary)+":"+os.Getenv("PATH")))
}

func TestPasswordFromAFileStaysOutOfTheEnvironment(t *testing.T) {
	t.Parallel()
	node := testserver.Redis(t, testserver.RedisConfig("requirepass s3cret"))
	dsn, added := "redis://:s3cret@"+node.Addr+"?name=a", "redis://:s3cret@"+node.Addr+"/1?name=b"
	_, plain := newRedisSet(t, 1)
	run(t, dsn, "init", "--yes").expect(0)
	dir := t.TempDir()
	for name, text := range map[string]string{
		"stores": dsn, "added": added, ".env": "PASSWORD=s3cret",
		"plain.yaml":    "stores: " + dsn,
		"expanded.yaml": "stores: " + strings.Replace(dsn, "s3cret", "${PASSWORD}", 1),
		"resource.yaml": "stores: " + plain + "\njobs: " + dsn,
		"change.yaml":   "stores: " + plain + "\nnew_stores: " + added,
		"label.yaml":    "label: job",
	} {
		putLines(t, filepath.Join(dir, name), text)
	}
	// The innermost call proves that two levels of nesting lead to the same stores.
	const job = ` key -- sh -c 'env; cd /; quorum run inner -- sh -c "env; quorum status key"'`
	for _, command := range []string{
		"quorum run --stores-file stores",
		"quorum run --stores-file stores --new-max-ttl 2m",
		"exec 5<stores; quorum run --stores-file /dev/fd/5",
		"quorum run --config plain.yaml",
		"quorum run --config expanded.yaml",
		"quorum run --config resource.yaml --resource jobs",
		"QUORUM_CONFIG=plain.yaml quorum run --config label.yaml",
		"quorum run --config change.yaml",
		"quorum run --store " + plain + " --new-stores-file added",
	} {
		r := runScript(t, dir, command+job).expect(exit.Held)
		if out := r.stdout.String(); strings.Contains(out, "s3cret") || !strings.Contains(out, "QUORUM_KEY=inner") {
			t.Errorf("%s: want a nested call and no password in:\n%s%s", command, out, r.stderr)
		}
	}

	// A nested call that cannot get the password must not fall back to other stores.
	for script, remedy := range map[string]string{
		"cat stores | quorum run --stores-file /dev/fd/5 key -- sh -c 'env; quorum status' 5<&0":       "a regular file",
		"quorum run --stores-file stores key -- env -u QUORUM_HELD quorum status":                      "keep QUORUM_HELD",
		"cp stores gone; quorum run --stores-file gone key -- sh -c 'rm gone; env; quorum status key'": "or set QUORUM_STORES",
	} {
		r := runScript(t, dir, script).expect(exit.Usage)
		r.mentions(remedy)
		if strings.Contains(r.stdout.String(), "s3cret") {
			t.Errorf("%s: the environment has the password", script)
		}
	}
	runScript(t, dir, "quorum run --config change.yaml key -- env QUORUM_STORES="+stores(t)+" quorum run --try key -- true").expect(0)
}

func TestNestedCallNeedsNoFileWithoutAPassword(t *testing.T) {
	t.Parallel()
	file := write(t, "stores", stores(t))
	run(t, "", "run", "--stores-file", file, "key", "--", "sh", "-c", `rm "$1"; "$0" status key`, binary, file).expect(exit.Held)
}

func TestNestedRunSeesRotatedCredentials(t *testing.T) {
	t.Parallel()
	node := testserver.Redis(t, testserver.RedisConfig("user blue on >old ~* &* +@all", "user green on >new ~* &* +@all"))
	dir := t.TempDir()
	putLines(t, filepath.Join(dir, "stores"), "redis://blue:old@"+node.Addr)
	putLines(t, filepath.Join(dir, "rotated"), "redis://green:new@"+node.Addr)
	runScript(t, dir, "quorum init --yes --stores-file stores && quorum run --stores-file stores key -- sh -c 'mv rotated stores; quorum config'").
		expect(0).output("redis://green:")
}

// This test is not parallel, because it writes the system-wide files.
func TestNestedCallSeesANewListOfStores(t *testing.T) {
	all, dir := directories(t, "a", "b"), t.TempDir()
	systemNew := filepath.Join(filepath.Dir(systemFile), "new-stores")
	putLines(t, filepath.Join(dir, "stores"), all[0])
	putLines(t, filepath.Join(dir, "next"))
	for _, c := range []struct{ system, text, flags, next string }{
		{systemFile, all[0], "", systemNew},
		{systemFile + ".yaml", "stores: " + all[0], "", systemNew},
		{systemFile, all[0], "--stores-file stores --new-stores-file next", "next"},
	} {
		putLines(t, c.system, c.text)
		r := runScript(t, dir, "quorum run "+c.flags+" key -- sh -c 'echo "+all[1]+" >"+c.next+"; quorum config'").expect(0)
		if !regexp.MustCompile(`(?m)^new_stores +` + regexp.QuoteMeta(all[1])).MatchString(strings.ReplaceAll(r.stdout.String(), "file:///", "file:/")) {
			t.Errorf("%+v: the nested call misses the new set:\n%s", c, r.stdout)
		}
		_, _ = os.Remove(c.system), os.Remove(systemNew)
	}
}

func TestNestedRunSeesAMembershipChange(t *testing.T) {
	t.Parallel()
	all, dir := directories(t, "a", "b"), t.TempDir()
	file, limits := filepath.Join(dir, "quorum.yaml"), "max_ttl: "+shortTTL.String()+"\nttl: "+shortTTL.String()
	putLines(t, file, limits, "stores: "+all[0])
	job := "echo started; until [ -e changed ]; do sleep 0.05; done; quorum run other -- echo nested; quorum run key -- true"
	outer := runScript(t, dir, "quorum run --config quorum.yaml key -- sh -c '"+job+"'")
	eventually(t, time.Minute, "the job to start", func() bool { return outer.stdout.String() != "" })

	putLines(t, file, limits, "stores: "+all[0], "new_stores: "+all[1])
	applyOnceFollowed(t, "--config", file)
	putLines(t, file, limits, "stores: "+all[1])
	putLines(t, filepath.Join(dir, "changed"))
	outer.expect(exit.Held).output("nested")
	outer.mentions("held by an enclosing quorum run")
}
