//go:build linux

package main

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestDoctorReportsAListingThatDidNotFinish(t *testing.T) {
	for name, tc := range map[string]struct {
		pages int
		held  []string
		want  []string
	}{
		"crowded": {crowded, []string{"job", "other"}, []string{"!timed out", "!warning"}},
		"endless": {endless, nil, []string{"warning  store a: cannot list keys", "timed out after 5m; keep the locks apart", "!no response"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				set := newSharedSet(t, 3)
				set.hold(tc.held...)
				set.inject(thrice(faults{emptyPages: tc.pages})...)
				ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
				defer cancel()
				findings, _, err := set.examine(ctx, io.Discard)
				var out strings.Builder
				if err := errors.Join(err, printDiagnosis(&out, findings)); err != nil {
					t.Fatal(err)
				}
				expectText(t, out.String(), tc.want...)
			})
		})
	}
}
