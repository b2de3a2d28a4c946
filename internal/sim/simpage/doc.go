// Package simpage renders a simulated run, either as lines of [Text] or as a web [Page] with a
// space-time diagram. The output depends only on the run's trace.
package simpage
