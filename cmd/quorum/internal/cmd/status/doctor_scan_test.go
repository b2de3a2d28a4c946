package status

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum/internal/test/printed"
	"github.com/quorumlock/quorum/internal/test/slowlist"
)

func TestDoctorReportsAListingThatDidNotFinish(t *testing.T) {
	for name, tc := range map[string]struct {
		pages int
		held  []string
		want  []string
	}{
		"crowded": {slowlist.Crowded, []string{"job", "other"}, []string{"!timed out", "!warning"}},
		"endless": {slowlist.Endless, nil, []string{"warning  store a: cannot list keys", "timed out after 5m; keep the locks apart", "!no response"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				set := slowlist.NewSet(t, 3)
				set.Hold(tc.held...)
				set.Inject(slowlist.Thrice(slowlist.Faults{EmptyPages: tc.pages})...)
				ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
				defer cancel()
				findings, _, err := examine(ctx, sessionOf(set), io.Discard)
				var out strings.Builder
				if err := errors.Join(err, printDiagnosis(&out, findings)); err != nil {
					t.Fatal(err)
				}
				printed.Expect(t, out.String(), tc.want...)
			})
		})
	}
}
