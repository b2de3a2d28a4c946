// Package webpage shows the state of stores and locks in a browser, for quorum ui.
package webpage

import (
	"embed"
	"encoding/json"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"github.com/quorumlock/quorum/cmd/quorum/internal/view"
)

//go:embed page
var files embed.FS

// policy is a Content-Security-Policy that restricts the page to its own origin.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

// pages maps paths to files and content types. The system's MIME database may be wrong.
var pages = map[string][2]string{
	"/":         {"page/index.html", "text/html; charset=utf-8"},
	"/page.js":  {"page/page.js", "text/javascript; charset=utf-8"},
	"/page.css": {"page/page.css", "text/css; charset=utf-8"},
	"/icon.svg": {"page/icon.svg", "image/svg+xml"},
}

// Server returns a read-only server for the watcher's snapshots. host is the host it listens on.
func Server(w *view.Watcher, host string) *http.Server {
	return &http.Server{Handler: guard(host, handler(w)), ReadHeaderTimeout: 10 * time.Second, IdleTimeout: time.Minute, MaxHeaderBytes: 1 << 16}
}

// reading is a snapshot with what the page needs to tell whether it is current.
type reading struct {
	*view.Snapshot
	Now      time.Time     `json:"now"` // the browser's clock may differ
	Interval time.Duration `json:"interval"`
}

func handler(w *view.Watcher) http.HandlerFunc {
	return func(out http.ResponseWriter, r *http.Request) {
		page, found := pages[r.URL.Path]
		switch {
		case r.URL.Path == "/snapshot":
			out.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(out).Encode(reading{w.Snapshot(), time.Now(), w.Interval}) // fails only if the browser has disconnected
		case found:
			text, _ := files.ReadFile(page[0]) // reading an embedded file cannot fail
			out.Header().Set("Content-Type", page[1])
			_, _ = out.Write(text)
		default:
			http.NotFound(out, r)
		}
	}
}

// guard rejects requests that the page would not send. It prevents DNS rebinding, in which another
// site reaches this server under a name that is neither an IP address nor host.
func guard(host string, next http.Handler) http.Handler {
	return http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		h := out.Header()
		h.Set("Content-Security-Policy", policy)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("Cache-Control", "no-store")
		switch {
		case !isAllowedHost(r.Host, host):
			http.Error(out, "invalid Host header: use an IP address, localhost, or the host name given to --listen", http.StatusMisdirectedRequest)
		case r.Method != http.MethodGet && r.Method != http.MethodHead:
			h.Set("Allow", "GET, HEAD")
			http.Error(out, "quorum ui is read-only", http.StatusMethodNotAllowed)
		default:
			next.ServeHTTP(out, r)
		}
	})
}

// isAllowedHost reports whether the Host of a request is an address, localhost, or the host that the
// server listens on.
func isAllowedHost(requested, host string) bool {
	name := requested
	if h, _, err := net.SplitHostPort(requested); err == nil {
		name = h
	}
	_, err := netip.ParseAddr(strings.Trim(name, "[]"))
	isAddress := err == nil
	isOwnHost := name != "" && strings.EqualFold(name, host)
	return isAddress || isOwnHost || strings.EqualFold(name, "localhost")
}
