package consulstore

import (
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/consul/api"
)

// A throttled request had no effect and can be repeated, whereas after other failures the outcome is unknown. For
// example, an acquisition with status 429 is sent again after a pause, but one that a proxy fails with status 502 may
// have left a vote.
//
// Consul throttles requests in three ways, always before it executes them:
//
//   - limits.http_max_conns_per_client: status 429 with an explanation
//   - limits.rpc_rate: status 429 without a body
//   - limits.request_limits, since 1.15: status 429 or 503 with "rate limit exceeded"

// tooManyConnections reports whether the agent rejected a connection. If the rejection arrives
// before the request is written, net/http reports neither its status nor its body.
func tooManyConnections(err error) bool {
	return strings.Contains(err.Error(), "too many concurrent connections") ||
		strings.HasSuffix(err.Error(), "readLoopPeekFailLocked: %!w(<nil>)")
}

// rateLimited reports whether a request exceeded a rate limit. For a read transaction, Consul's
// client reports only the body, so an empty one is taken for a rate limit. If it was not, the read
// still had no effect.
func rateLimited(err error) bool {
	var status api.StatusError
	return (errors.As(err, &status) && status.Code == http.StatusTooManyRequests) ||
		strings.Contains(err.Error(), "rate limit exceeded") || err.Error() == "Failed request: "
}

// throttled implements [httpconn.Throttle.Rejected].
func throttled(err error) (retryAfter time.Duration, ok bool) {
	if response, ok := errors.AsType[*throttledResponse](err); ok {
		return response.retryAfter, true
	}
	return 0, tooManyConnections(err) || rateLimited(err)
}

// throttledResponse preserves the status and the Retry-After header of a response, which Consul's
// client would discard. Consul does not send that header, but a proxy may.
type throttledResponse struct {
	status     api.StatusError
	retryAfter time.Duration
}

func (r *throttledResponse) Error() string { return r.status.Error() }
func (r *throttledResponse) Unwrap() error { return r.status }

// checkThrottling converts a response with status 429 to an error. It gives other errors without a
// body their status as text, so that [rateLimited] does not misread them.
func checkThrottling(response *http.Response) (*http.Response, error) {
	switch {
	case response.StatusCode == http.StatusTooManyRequests:
		defer response.Body.Close()
		body, _ := io.ReadAll(io.LimitReader(response.Body, 1<<10))
		status := api.StatusError{Code: response.StatusCode, Body: strings.TrimSpace(string(body))}
		return nil, &throttledResponse{status, parseRetryAfter(response.Header.Get("Retry-After"))}
	case response.StatusCode >= http.StatusInternalServerError && response.ContentLength == 0:
		_ = response.Body.Close()
		response.Body, response.ContentLength = io.NopCloser(strings.NewReader(response.Status)), -1
	}
	return response, nil
}

// parseRetryAfter accepts seconds or a date. It returns 0 for anything else.
func parseRetryAfter(header string) time.Duration {
	if seconds, err := strconv.ParseUint(header, 10, 32); err == nil {
		return time.Duration(seconds) * time.Second
	}
	if at, err := http.ParseTime(header); err == nil {
		return max(time.Until(at), 0)
	}
	return 0
}
