// Package neterror classifies network errors. It is separate from package request so that local
// stores do not depend on package net.
package neterror

import (
	"errors"
	"fmt"
	"net"
	"strings"
)

// NotConnected reports whether err is a dial error, which proves that the request was not sent.
func NotConnected(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "dial"
}

// UnreachableError marks a failure to connect for a client library that preserves only its message.
type UnreachableError struct{ Err error }

func (e *UnreachableError) Error() string { return e.Err.Error() }
func (e *UnreachableError) Unwrap() error { return e.Err }

// tlsRemedies maps TLS errors to advice. It matches substrings, because most client libraries
// preserve only the message.
var tlsRemedies = []struct{ text, advice string }{
	{"certificate signed by unknown authority", "the client does not trust the authority that signed the server's certificate; specify its CA file"},
	{"tls: certificate required", "the server asks for a client certificate; specify the certificate and key files"},
	{"requires a valid client certificate", "the server asks for a client certificate; specify the certificate and key files"},
	{"remote error: tls: bad certificate", "the server rejected the client's certificate, or requires one"},
	{"remote error: tls: expired certificate", "the client's certificate has expired"},
	{"remote error: tls: unknown certificate authority", "the server does not trust the authority that signed the client's certificate"},
	{"first record does not look like a TLS handshake", noTLS},
	{"server gave HTTP response to HTTPS client", noTLS},
	{"server refused TLS connection", noTLS},
	{"authentication handshake failed: EOF", noTLS}, // gRPC
	{"error reading server preface: EOF", "the server closed the connection immediately; does it speak TLS on this port?"},
	{"sent an HTTP request to an HTTPS server", "the server speaks TLS on this port, but the client does not"},
}

const noTLS = "the server does not speak TLS on this port"

// TLSError marks an error that the TLS settings of the client or the server caused.
type TLSError struct{ Err error }

func (e *TLSError) Error() string { return e.Err.Error() }
func (e *TLSError) Unwrap() error { return e.Err }

// ExplainTLS returns a [*TLSError] with advice if err is a TLS error, and otherwise err.
func ExplainTLS(err error) error {
	text := err.Error()
	for _, r := range tlsRemedies {
		if strings.Contains(text, r.text) {
			return &TLSError{fmt.Errorf("%s: %w", r.advice, err)}
		}
	}
	return err
}
