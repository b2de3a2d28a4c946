//go:build unix

package testserver

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// DynaliteTable is the table that a [DynaliteServer] starts with.
const DynaliteTable = "locks"

// DynaliteServer is an emulator of DynamoDB. It keeps its data across restarts, and accepts any
// credentials. It is not safe for concurrent use.
type DynaliteServer struct {
	// Addr is its host and port, which are stable across restarts.
	Addr string

	process
	data string
}

// dynalitePreload keeps idle connections open. Node.js closes them after five seconds, which would
// occasionally fail a write that is sent at that moment. It also keeps the server running after an
// exception, which dynalite throws if a client cancels a request before it has sent the whole body.
const dynalitePreload = `const http = require('http'), create = http.createServer
http.createServer = (...args) => Object.assign(create(...args), { keepAliveTimeout: 0 })
process.on('uncaughtException', err => {
  console.error(err)
  if (err.syscall === 'listen') process.exit(1)
})
`

// Dynalite starts a server that has an empty [DynaliteTable] and runs until the test ends. A process
// that opens its DSN needs the environment of [AWSEnv].
func Dynalite(t testing.TB) *DynaliteServer {
	t.Helper()
	program, dir := Require(t, "dynalite"), t.TempDir()
	preload := filepath.Join(dir, "preload.js")
	if err := os.WriteFile(preload, []byte(dynalitePreload), 0o600); err != nil {
		t.Fatal(err)
	}
	s := &DynaliteServer{data: filepath.Join(dir, "data")}
	s.process = process{
		t: t, log: filepath.Join(dir, "dynalite.log"), ready: s.checkReady,
		command: func() *exec.Cmd {
			host, port, _ := net.SplitHostPort(s.Addr)
			cmd := exec.Command(program, "--host", host, "--port", port, "--path", s.data,
				"--createTableMs", "0", "--deleteTableMs", "0", "--updateTableMs", "0")
			cmd.Env = append(os.Environ(), "NODE_OPTIONS=--require "+strconv.Quote(preload))
			return s.logOutput(cmd)
		},
	}
	t.Cleanup(s.Stop)
	s.startOnFreePort(func() {
		s.Addr = net.JoinHostPort(Host(), strconv.Itoa(freePort(t)))
		s.name = "dynalite on " + s.Addr
	})
	return s
}

// URL returns the endpoint.
func (s *DynaliteServer) URL() string { return "http://" + s.Addr }

// DSN returns the connection string of [DynaliteTable]. Append further parameters with "&".
func (s *DynaliteServer) DSN() string {
	return "dynamodb://" + DynaliteTable + "?region=us-east-1&endpoint=" + s.URL()
}

// RestartEmpty is Restart with an empty disk. The server then has only a new [DynaliteTable].
func (s *DynaliteServer) RestartEmpty() {
	s.t.Helper()
	s.Stop()
	if err := os.RemoveAll(s.data); err != nil {
		s.t.Fatal(err)
	}
	s.Restart()
}

// checkReady returns nil once the table is active, and creates it if necessary.
func (s *DynaliteServer) checkReady() error {
	const table = `"TableName":"` + DynaliteTable + `"`
	text, err := s.call("DescribeTable", "{"+table+"}")
	if strings.Contains(text, "ResourceNotFoundException") {
		text, err = s.call("CreateTable", "{"+table+`,"BillingMode":"PAY_PER_REQUEST","KeySchema":[{"AttributeName":"id","KeyType":"HASH"}],`+
			`"AttributeDefinitions":[{"AttributeName":"id","AttributeType":"S"}]}`)
	}
	if err == nil && !strings.Contains(text, `"TableStatus":"ACTIVE"`) {
		err = fmt.Errorf("not ready yet: %s", text)
	}
	return err
}

// call returns the body of the response to an operation. dynalite checks only the form of a signature.
func (s *DynaliteServer) call(operation, body string) (string, error) {
	request, err := http.NewRequest(http.MethodPost, s.URL(), strings.NewReader(body))
	if err != nil {
		return "", err
	}
	request.Header = http.Header{
		"Content-Type": {"application/x-amz-json-1.0"}, "X-Amz-Target": {"DynamoDB_20120810." + operation},
		"X-Amz-Date": {"20260101T000000Z"}, "Authorization": {"AWS4-HMAC-SHA256 Credential=test, SignedHeaders=host, Signature=0"},
	}
	client := http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	return string(text), err
}

// AWSEnv returns the variables that keep the AWS SDK away from AWS and from metadata services, as
// NAME=value. They select static credentials, hide the shared configuration files, and clear all other
// AWS_ variables. The default endpoint is a closed loopback port, in case a DSN names none. Append them
// to the environment of a child process, or call [IsolateAWS].
func AWSEnv() []string {
	var env []string
	for _, entry := range os.Environ() {
		if name, _, _ := strings.Cut(entry, "="); strings.HasPrefix(name, "AWS_") {
			env = append(env, name+"=")
		}
	}
	return append(env, "AWS_ACCESS_KEY_ID=test", "AWS_SECRET_ACCESS_KEY=test", "AWS_EC2_METADATA_DISABLED=true",
		"AWS_CONFIG_FILE="+os.DevNull, "AWS_SHARED_CREDENTIALS_FILE="+os.DevNull, "AWS_ENDPOINT_URL=http://"+net.JoinHostPort(Host(), "0"))
}

// IsolateAWS applies [AWSEnv] to this process and its future children, permanently. Unlike
// testing.T.Setenv, it can be called from TestMain and from parallel tests.
func IsolateAWS() { isolateAWS() }

var isolateAWS = sync.OnceFunc(func() {
	for _, entry := range AWSEnv() {
		if name, value, _ := strings.Cut(entry, "="); value == "" {
			_ = os.Unsetenv(name) // fails only for an invalid name
		} else {
			_ = os.Setenv(name, value)
		}
	}
})
