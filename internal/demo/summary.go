package demo

import "fmt"

// counts prints the first line of the summary. Scripts read it, so it is broken only on a terminal.
// all is nil if the user supplied the stores.
func (s *screen) counts(r guardReport, all *nodes) {
	failures, separator := "no stores killed", " "
	if all != nil {
		failures = fmt.Sprintf("%d stores killed, %d restarted empty", all.killed, all.restarted)
	}
	if s.terminal {
		separator = "\n"
	}
	s.line("%d acquisitions, %d attempts without a quorum, %d locks lost;%s%s", r.held, r.outages, r.lost, separator, failures)
}

// verdict prints the rest of the summary.
func (s *screen) verdict(r guardReport) {
	s.line("overlaps: %d", r.overlaps)
	switch {
	case r.held == 0:
		s.line("tokens strictly increasing: no tokens were issued")
	case r.outOfOrder == 0:
		s.line("tokens strictly increasing: yes (%d tokens)", r.held)
	default:
		s.line("tokens strictly increasing: NO (%d of %d)", r.outOfOrder, r.held)
	}
}
