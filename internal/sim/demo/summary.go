package demo

import "fmt"

// counts prints the first line of the summary. Scripts read it, so it is broken only on a terminal.
// all is nil if the user supplied the stores.
func (s *screen) counts(r guardReport, all *nodes) {
	failures, separator := "no stores killed", " "
	if all != nil {
		failures = fmt.Sprintf("%s killed, %d restarted empty", count(all.killed, "store"), all.restarted)
	}
	if s.terminal {
		separator = "\n"
	}
	s.line("%s, %s without a quorum, %s lost;%s%s", count(r.held, "acquisition"), count(r.outages, "attempt"), count(r.lost, "lock"),
		separator, failures)
}

// count returns a number with its noun, such as "1 attempt" or "2 attempts".
func count(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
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
