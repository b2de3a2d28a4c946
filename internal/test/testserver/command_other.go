//go:build !linux

package testserver

import "testing"

// killAtCleanup returns argv unchanged, because only Linux shows which processes a test has started.
func killAtCleanup(_ testing.TB, argv []string) []string { return argv }
