package redisstore

import (
	"fmt"
	"strings"

	"github.com/redis/go-redis/v9"
)

// The hooks of a client see every command, and those for tracing or logging record its arguments or
// its String. Anyone who knows an owner ID can release its lock, so the types in this file hide it.

// secret is a command argument that contains an owner ID. go-redis sends the result of MarshalBinary,
// and hooks print that of String. The field is a pointer so that boxing the struct does not allocate.
type secret struct{ text *[]byte }

func newSecret(text string) secret { return secret{new([]byte(text))} }

func (s secret) MarshalBinary() ([]byte, error) { return *s.text, nil }

func (secret) String() string { return "<redacted>" }

// secretReply is a command whose reply contains owner IDs. Its String omits the reply.
type secretReply struct{ *redis.Cmd }

func (c secretReply) String() string { return strings.TrimSpace(fmt.Sprintln(c.Args()...)) }
