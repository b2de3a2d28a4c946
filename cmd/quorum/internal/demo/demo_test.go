package demo

import (
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
)

func TestDemoWithoutFlagsTellsTheStoryAndPrintsTheSummary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		cmd := New()
		cmd.SetOut(&out)
		cmd.SetArgs([]string{})
		want := regexp.MustCompile(`rejected as stale

\d+ acquisitions?, \d+ attempts? without a quorum, \d+ locks? lost; \d+ stores? killed, \d+ restarted empty
overlaps: 0
tokens strictly increasing: yes \(\d+ tokens\)
$`)
		if err := cmd.Execute(); err != nil || !want.MatchString(out.String()) {
			t.Errorf("error %v, output:\n%s", err, &out)
		}
	})
}
