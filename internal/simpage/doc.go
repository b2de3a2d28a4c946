// Package simpage renders a simulated run, either as lines of [Text] or as a web [Page] with a
// space-time diagram. The output depends only on the run's trace.
// Frozen: released modules import this package. See "Frozen packages" in CONTRIBUTING.md.
package simpage
