package demo

import (
	"testing"

	"github.com/quorumlock/quorum"
)

type fakeLease struct {
	token int64
	err   error
}

func (l *fakeLease) Token() int64 { return l.token }
func (l *fakeLease) Err() error   { return l.err }

func TestGuardDetectsOverlapsAndStaleTokens(t *testing.T) {
	g := &guard{}
	enter := func(token int64) *fakeLease {
		l := &fakeLease{token: token}
		g.enter(l)
		return l
	}
	enter(10).err = quorum.ErrLost
	second := enter(11)
	g.enter(&fakeLease{token: 9, err: quorum.ErrLost}) // a worker that was delayed past its TTL
	if r := g.report(); r != (guardReport{held: 2}) {
		t.Errorf("report after sequential entries = %+v, want 2 entries and no violations", r)
	}
	enter(12) // overlaps with the second
	second.err = quorum.ErrReleased
	enter(12).err = quorum.ErrReleased // overlaps with the third and repeats its token
	enter(3)
	if r := g.report(); r != (guardReport{held: 5, overlaps: 2, outOfOrder: 2}) {
		t.Errorf("report = %+v, want 5 entries, 2 overlaps and 2 out-of-order tokens", r)
	}
}
