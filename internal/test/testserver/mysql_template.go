//go:build unix

package testserver

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
)

// mysqlFlavor holds what differs between MySQL and MariaDB.
type mysqlFlavor struct {
	name                                      string // for Require
	args, noSync                              []string
	changeSource, showPosition, awaitPosition string

	// Initializing a data directory takes seconds, so it is done once. The result is kept in memory,
	// because no test could remove a directory that later tests need.
	once     sync.Once
	template []templateFile
	err      error
}

var (
	oracleMySQL = &mysqlFlavor{
		name: "mysql",
		args: []string{
			"--mysqlx=OFF", "--innodb-redo-log-capacity=16M", "--auto-generate-certs=OFF", "--loose-sha256-password-auto-generate-rsa-keys=OFF",
		},
		noSync: []string{"--innodb-flush-method=nosync", "--innodb-doublewrite=OFF", "--performance-schema=OFF"},
		changeSource: "CHANGE REPLICATION SOURCE TO SOURCE_HOST = '%s', SOURCE_PORT = %d, SOURCE_USER = 'admin', " +
			"SOURCE_SSL = 0, SOURCE_CONNECT_RETRY = 1, SOURCE_RETRY_COUNT = 86400",
		showPosition:  "SHOW BINARY LOG STATUS",
		awaitPosition: "SOURCE_POS_WAIT",
	}
	mariaDB = &mysqlFlavor{
		name:          "mariadb",
		args:          []string{"--innodb-log-file-size=16M"},
		noSync:        []string{"--loose-innodb-flush-method=nosync", "--debug-no-sync"},
		changeSource:  "CHANGE MASTER TO MASTER_HOST = '%s', MASTER_PORT = %d, MASTER_USER = 'admin', MASTER_CONNECT_RETRY = 1, MASTER_USE_GTID = no",
		showPosition:  "SHOW MASTER STATUS",
		awaitPosition: "MASTER_POS_WAIT",
	}
)

// commonArgs returns the options for both initializing and running a server.
func (f *mysqlFlavor) commonArgs(data string) []string {
	args := []string{"--no-defaults", "--datadir=" + data, "--skip-name-resolve", "--innodb-buffer-pool-size=32M", "--innodb-use-native-aio=0"}
	if os.Getuid() == 0 {
		args = append(args, "--user=root") // another user could not execute a server in root's cache
	}
	return append(args, f.args...)
}

// templateFile is a directory, or a file without its blocks of zeros.
type templateFile struct {
	path   string
	size   int64
	blocks map[int64][]byte // by offset; nil for a directory
}

// copyTemplate creates a data directory.
func (f *mysqlFlavor) copyTemplate(program, data string) error {
	f.once.Do(func() { f.err = f.initialize(program) })
	if f.err != nil {
		return f.err
	}
	for _, file := range f.template {
		if err := file.write(filepath.Join(data, file.path)); err != nil {
			return err
		}
	}
	return nil
}

func (f *templateFile) write(path string) error {
	if f.blocks == nil {
		return os.Mkdir(path, 0o700)
	}
	out, err := os.Create(path)
	if err != nil {
		return err
	}
	err = out.Truncate(f.size)
	for offset, block := range f.blocks {
		if err == nil {
			_, err = out.WriteAt(block, offset)
		}
	}
	return errors.Join(err, out.Close())
}

const mysqlAccounts = `FLUSH PRIVILEGES;
CREATE DATABASE locks;
CREATE USER admin;
GRANT ALL ON *.* TO admin WITH GRANT OPTION;
`

func (f *mysqlFlavor) initialize(program string) error {
	dir, err := os.MkdirTemp("", "quorum-server-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	data, script := filepath.Join(dir, "data"), filepath.Join(dir, "init.sql")
	if err := os.WriteFile(script, []byte(mysqlAccounts), 0o600); err != nil {
		return err
	}
	args := slices.Concat(f.commonArgs(data), f.noSync, []string{"--skip-log-bin", "--tmpdir=" + dir})
	cmd := exec.Command(program, append(args, "--initialize-insecure", "--init-file="+script)...)
	if f == mariaDB {
		installer, err := Find("mariadb-install-db")
		if err != nil {
			return err
		}
		// With --user, the script would change the owner of the installed PAM plugin.
		args = slices.DeleteFunc(args, func(arg string) bool { return arg == "--user=root" })
		cmd = exec.Command(installer, append(args, "--skip-test-db", "--extra-file="+script)...)
	}
	dieWithParent(cmd)
	if text, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd.Path, err, text)
	}
	return fs.WalkDir(os.DirFS(data), ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || path == "auto.cnf" { // each server generates its own server_uuid
			return err
		}
		file := templateFile{path: path}
		if !entry.IsDir() {
			content, err := os.ReadFile(filepath.Join(data, path))
			if err != nil {
				return err
			}
			file.blocks = map[int64][]byte{}
			for block := range slices.Chunk(content, 64<<10) {
				if bytes.Count(block, []byte{0}) < len(block) {
					file.blocks[file.size] = bytes.Clone(block)
				}
				file.size += int64(len(block))
			}
		}
		f.template = append(f.template, file)
		return nil
	})
}
