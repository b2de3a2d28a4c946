//go:build unix

package testserver

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"
)

// Replicated is a Raft cluster whose members a test can disturb. Members are identified by their
// index, and keep their addresses. It is not safe for concurrent use.
type Replicated interface {
	// Member returns the process of a member.
	Member(i int) Process
	// AwaitHealthy waits until every member votes and serves requests, and returns the leader.
	AwaitHealthy() (leader int)
	// Isolate cuts a member off from its peers until Reconnect. Clients can still reach it.
	Isolate(i int)
	Reconnect(i int)
	// Remove removes a member from the cluster and stops it.
	Remove(i int)
	// Add replaces a removed member with a new one that has no data.
	Add(i int)
}

// Process lists the faults that every kind of server supports.
type Process interface {
	Stall()
	Resume()
	Stop()
	Restart()
}

// request sends an administrative HTTP request, and decodes the response into result unless that is nil.
func request(method, url, body string, result any) error {
	r, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		return err
	}
	client := http.Client{Timeout: stopLimit}
	r.Close = true
	reply, err := client.Do(r)
	if err != nil {
		return err
	}
	defer reply.Body.Close()
	text, err := io.ReadAll(reply.Body)
	switch {
	case err != nil:
		return err
	case reply.StatusCode != http.StatusOK:
		return fmt.Errorf("%s %s: %s: %s", method, url, reply.Status, text)
	case result == nil:
		return nil
	}
	return json.Unmarshal(text, result)
}

// retry calls try until it returns nil, and fails the test if that takes too long.
func retry(t testing.TB, what string, try func() error) {
	t.Helper()
	for deadline := time.Now().Add(startLimit); ; <-time.After(100 * time.Millisecond) {
		err := try()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s: %v", what, err)
		}
	}
}
