//go:build unix

package testserver

import (
	"io"
	"net/http"
	"regexp"
	"strconv"
	"time"
)

var etcdLogins = regexp.MustCompile(`grpc_server_started_total{grpc_method="Authenticate".*} (\d+)`)

// Logins returns how many logins the server has received since it started, including failed ones.
func (n *EtcdNode) Logins() int {
	n.t.Helper()
	client := http.Client{Timeout: time.Minute}
	defer client.CloseIdleConnections()
	reply, err := client.Get("http://" + n.health + "/metrics")
	if err != nil {
		n.t.Fatal(err)
	}
	defer func() { _ = reply.Body.Close() }()
	text, err := io.ReadAll(reply.Body)
	match := etcdLogins.FindSubmatch(text)
	if match == nil {
		n.t.Fatalf("%s reports no count of logins (read error: %v)", n.name, err)
	}
	count, _ := strconv.Atoi(string(match[1])) // the pattern matches only digits
	return count
}
