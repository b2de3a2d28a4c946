//go:build unix

package handle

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
	"github.com/quorumlock/quorum/cmd/quorum/internal/layout"
	"github.com/quorumlock/quorum/cmd/quorum/internal/session"
)

// On the machine of the renewer, quorum release and quorum held send it a request over a Unix socket.
// They then need no configuration, and the renewer exits immediately. Wherever that fails, they use
// the stores instead. The two sides may belong to different releases, so fields may only be added.

// Request is a request to release the lock, or otherwise to check it.
type Request struct {
	Release bool
	conn    net.Conn
}

type Reply struct {
	Code    int
	Message string
	// ResultWithin marks an acknowledgment. A second reply has the result.
	ResultWithin time.Duration `json:",omitempty"`
}

// requestLimit bounds the transfer of a request or a reply.
const requestLimit = 5 * time.Second

// ReplyLimit bounds the work of a renewer that does not wait for an outage to end. It releases one lease
// at a time.
func ReplyLimit(h Handle, callLimit time.Duration) time.Duration {
	return session.Scaled(session.CloseLimit+time.Duration(len(h.Leases)-1)*session.ReleaseWait, callLimit)
}

const (
	socketDirectoryPattern = "quorum-????????????????"
	socketFile             = "socket"
)

// SocketPath returns the path of the renewer's socket. Its directory is private to one handle and user.
func SocketPath(h Handle) string {
	sum := sha256.Sum256([]byte(h.Encode()))
	return filepath.Join(os.TempDir(), fmt.Sprintf("quorum-%x", sum[:8]), socketFile)
}

// inOwnDirectory reports whether the directory of path belongs to this user. Otherwise another user could
// forge its contents.
func inOwnDirectory(path string) bool {
	info, err := os.Lstat(filepath.Dir(path))
	return err == nil && int(info.Sys().(*syscall.Stat_t).Uid) == os.Geteuid()
}

// RemoveSocket removes everything that a renewer has left.
func RemoveSocket(path string) {
	_ = os.Remove(reasonPath(path))
	_ = os.Remove(path)
	_ = os.Remove(filepath.Dir(path))
}

// Listener receives the requests for one handle.
type Listener struct {
	Incoming chan Request
	Close    func() // may be called repeatedly
	// KeepsFile makes close leave the socket's file, from which clients infer that the renewer has died.
	KeepsFile bool
}

// Listen returns a listener that receives nothing if the socket cannot be created.
func Listen(h Handle) *Listener {
	l := &Listener{Incoming: make(chan Request), Close: func() {}}
	path := SocketPath(h)
	if os.Mkdir(filepath.Dir(path), 0o700) != nil {
		return l
	}
	socket, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		RemoveSocket(path)
		return l
	}
	socket.SetUnlinkOnClose(false)
	closed := make(chan struct{})
	l.Close = sync.OnceFunc(func() {
		close(closed)
		_ = socket.Close()
		if !l.KeepsFile {
			_ = os.Remove(path)
			_ = os.Remove(filepath.Dir(path)) // it stays if it contains a reason
		}
	})
	go l.accept(socket, closed) // ends at most requestLimit after close
	return l
}

func (l *Listener) accept(socket net.Listener, closed <-chan struct{}) {
	for {
		conn, err := socket.Accept()
		if err != nil {
			return
		}
		request := Request{conn: conn}
		_ = conn.SetDeadline(time.Now().Add(requestLimit))
		if json.NewDecoder(conn).Decode(&request) != nil {
			_ = conn.Close()
			continue
		}
		select {
		case l.Incoming <- request:
		case <-closed:
			_ = conn.Close()
		}
	}
}

func (r Request) Reply(err error) {
	defer r.conn.Close()
	r.Send(Reply{Code: exit.Code(err), Message: layout.ErrorText(err)})
}

func (r Request) Send(reply Reply) {
	_ = r.conn.SetDeadline(time.Now().Add(requestLimit))
	_ = json.NewEncoder(r.conn).Encode(reply) // without it, the client uses the stores
}

var (
	ErrNoReply     = errors.New("no reply from the process that renews the lock")
	ErrRenewerDied = fmt.Errorf("%w, which has died", ErrNoReply)
)

// AskRenewer returns the result of a request to the renewer of h. The error matches errNoReply if the
// renewer is out of reach or neither replies nor acknowledges the request within limit.
func AskRenewer(h Handle, request Request, limit time.Duration) error {
	path := SocketPath(h)
	if !inOwnDirectory(path) {
		return ErrNoReply
	}
	conn, err := net.DialTimeout("unix", path, limit)
	if errors.Is(err, syscall.ECONNREFUSED) {
		return ErrRenewerDied
	}
	if err != nil {
		return ErrNoReply
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(limit))
	var reply Reply
	replies := json.NewDecoder(conn)
	if json.NewEncoder(conn).Encode(request) != nil || replies.Decode(&reply) != nil {
		return ErrNoReply
	}
	if reply.ResultWithin > 0 {
		_ = conn.SetDeadline(time.Now().Add(reply.ResultWithin))
		if replies.Decode(&reply) != nil {
			return ErrNoReply
		}
	}
	if reply.Code != 0 {
		return &exit.Error{Code: reply.Code, Err: errors.New(reply.Message)}
	}
	return nil
}
