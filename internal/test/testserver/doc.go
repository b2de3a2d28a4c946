// Package testserver provides what integration tests need beyond the Go toolchain: real servers,
// external programs and the last release.
//
// Each server is a separate process on a free loopback port, with a data directory that is
// removed when the test ends. Tests can kill, pause and restart it.
//
// A test that uses any of these is skipped unless QUORUM_INTEGRATION=1 is set. With that
// setting a missing program fails the test with installation advice.
// See [Integration] and [Find].
package testserver
