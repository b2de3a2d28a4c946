//go:build unix

package main

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
)

// On the machine of the renewer, quorum release and quorum held send it a request over a Unix socket.
// They then need no configuration, and the renewer exits immediately. Wherever that fails, they use
// the stores instead. The two sides may belong to different releases, so fields may only be added.

// handleRequest is a request to release the lock, or otherwise to check it.
type handleRequest struct {
	Release bool
	conn    net.Conn
}

type handleReply struct {
	Code    int
	Message string
	// ResultWithin marks an acknowledgment. A second reply has the result.
	ResultWithin time.Duration `json:",omitempty"`
}

// requestLimit bounds the transfer of a request or a reply.
const requestLimit = 5 * time.Second

// replyLimit bounds the work of a renewer that does not wait for an outage to end. It releases one lease
// at a time.
func replyLimit(h handle, callLimit time.Duration) time.Duration {
	return scaled(closeLimit+time.Duration(len(h.leases)-1)*releaseWait, callLimit)
}

const (
	socketDirectoryPattern = "quorum-????????????????"
	socketFile             = "socket"
)

// socketPath returns the path of the renewer's socket. Its directory is private to one handle and user.
func socketPath(h handle) string {
	sum := sha256.Sum256([]byte(h.encode()))
	return filepath.Join(os.TempDir(), fmt.Sprintf("quorum-%x", sum[:8]), socketFile)
}

// inOwnDirectory reports whether the directory of path belongs to this user. Otherwise another user could
// forge its contents.
func inOwnDirectory(path string) bool {
	info, err := os.Lstat(filepath.Dir(path))
	return err == nil && int(info.Sys().(*syscall.Stat_t).Uid) == os.Geteuid()
}

// removeSocket removes everything that a renewer has left.
func removeSocket(path string) {
	_ = os.Remove(reasonPath(path))
	_ = os.Remove(path)
	_ = os.Remove(filepath.Dir(path))
}

// requestListener receives the requests for one handle.
type requestListener struct {
	incoming chan handleRequest
	close    func() // may be called repeatedly
	// keepsFile makes close leave the socket's file, from which clients infer that the renewer has died.
	keepsFile bool
}

// listenForRequests returns a listener that receives nothing if the socket cannot be created.
func listenForRequests(h handle) *requestListener {
	l := &requestListener{incoming: make(chan handleRequest), close: func() {}}
	path := socketPath(h)
	if os.Mkdir(filepath.Dir(path), 0o700) != nil {
		return l
	}
	socket, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		removeSocket(path)
		return l
	}
	socket.SetUnlinkOnClose(false)
	closed := make(chan struct{})
	l.close = sync.OnceFunc(func() {
		close(closed)
		_ = socket.Close()
		if !l.keepsFile {
			_ = os.Remove(path)
			_ = os.Remove(filepath.Dir(path)) // it stays if it contains a reason
		}
	})
	go l.accept(socket, closed) // ends at most requestLimit after close
	return l
}

func (l *requestListener) accept(socket net.Listener, closed <-chan struct{}) {
	for {
		conn, err := socket.Accept()
		if err != nil {
			return
		}
		request := handleRequest{conn: conn}
		_ = conn.SetDeadline(time.Now().Add(requestLimit))
		if json.NewDecoder(conn).Decode(&request) != nil {
			_ = conn.Close()
			continue
		}
		select {
		case l.incoming <- request:
		case <-closed:
			_ = conn.Close()
		}
	}
}

func (r handleRequest) reply(err error) {
	defer r.conn.Close()
	r.send(handleReply{Code: exit.Code(err), Message: errorText(err)})
}

func (r handleRequest) send(reply handleReply) {
	_ = r.conn.SetDeadline(time.Now().Add(requestLimit))
	_ = json.NewEncoder(r.conn).Encode(reply) // without it, the client uses the stores
}

var (
	errNoReply     = errors.New("no reply from the process that renews the lock")
	errRenewerDied = fmt.Errorf("%w, which has died", errNoReply)
)

// askRenewer returns the result of a request to the renewer of h. The error matches errNoReply if the
// renewer is out of reach or neither replies nor acknowledges the request within limit.
func askRenewer(h handle, request handleRequest, limit time.Duration) error {
	path := socketPath(h)
	if !inOwnDirectory(path) {
		return errNoReply
	}
	conn, err := net.DialTimeout("unix", path, limit)
	if errors.Is(err, syscall.ECONNREFUSED) {
		return errRenewerDied
	}
	if err != nil {
		return errNoReply
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(limit))
	var reply handleReply
	replies := json.NewDecoder(conn)
	if json.NewEncoder(conn).Encode(request) != nil || replies.Decode(&reply) != nil {
		return errNoReply
	}
	if reply.ResultWithin > 0 {
		_ = conn.SetDeadline(time.Now().Add(reply.ResultWithin))
		if replies.Decode(&reply) != nil {
			return errNoReply
		}
	}
	if reply.Code != 0 {
		return &exit.Error{Code: reply.Code, Err: errors.New(reply.Message)}
	}
	return nil
}
