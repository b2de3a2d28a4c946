package main

import (
	"context"
	"os"
	"strings"
	"testing"
)

func TestTrialWithoutAResultFails(t *testing.T) {
	expired, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	for _, c := range []struct {
		ctx        context.Context
		flag, want string
	}{
		{t.Context(), "-unknown-flag", "crashed"},
		{t.Context(), "-test.run=^$", "no outcomes"},
		{expired, "-test.run=^$", "hung"},
	} {
		_, err := readOutcomes(c.ctx, must(os.Executable()), c.flag)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got the error %v, want %q", err, c.want)
		}
	}
}
