package demo

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
)

// alteredNode calls a function before each acquisition and release.
type alteredNode struct {
	*node
	alteration
}

type alteration struct {
	acquire, release func(context.Context, *node, *quorum.Request)
	grant            func(*quorum.Grant)
}

func (n alteredNode) Acquire(ctx context.Context, r quorum.Request) (quorum.Grant, error) {
	if n.acquire != nil {
		n.acquire(ctx, n.node, &r)
	}
	g, err := n.node.Acquire(ctx, r)
	if n.grant != nil {
		n.grant(&g)
	}
	return g, err
}

func (n alteredNode) Release(ctx context.Context, r quorum.Request) error {
	if n.release != nil {
		n.release(ctx, n.node, &r)
	}
	return n.node.Release(ctx, r)
}

func (s *stage) alter(a alteration) {
	s.open = func(context.Context) (quorum.Store, error) {
		return quorum.Combine(quorum.Consensus(), alteredNode{s.a, a}, alteredNode{s.b, a}, alteredNode{s.c, a})
	}
}

// withoutTokens hides the digits of tokens, which depend on the time of day.
func withoutTokens(text string) string {
	return regexp.MustCompile(`\d{12,}`).ReplaceAllString(text, strings.Repeat("0", 16))
}

func tell(t *testing.T, a alteration) string {
	var out strings.Builder
	synctest.Test(t, func(t *testing.T) {
		s := newStage(&out)
		s.alter(a)
		if err := (Story{}).runOn(t.Context(), s); err != nil {
			t.Fatalf("%v\n%s", err, &out)
		}
	})
	return withoutTokens(out.String())
}

func TestStoryIsShortAndContainsTheExcerptInTheTutorial(t *testing.T) {
	story := tell(t, alteration{})
	if regexp.MustCompile(`.{81}|[\r\x1b]`).MatchString(story) || strings.Count(story, "\n") > 35 {
		t.Errorf("want at most 35 plain lines of 80 columns, got:\n%s", story)
	}
	tutorial, err := os.ReadFile("../../../docs/getting-started.md")
	if err != nil {
		t.Fatal(err)
	}
	excerpt := regexp.MustCompile("(?s)```text\n(.+?)```").FindStringSubmatch(withoutTokens(string(tutorial)))
	if excerpt == nil || !strings.Contains(story, excerpt[1]) {
		t.Errorf("docs/getting-started.md has no excerpt of:\n%s", story)
	}
}

func TestStoryIsTheSameWhenCallsAreDelayed(t *testing.T) {
	want := tell(t, alteration{})
	delay := func(context.Context, *node, *quorum.Request) { time.Sleep(rand.N(4 * time.Second)) }
	for range 5 {
		if got := tell(t, alteration{acquire: delay, release: delay}); got != want {
			t.Fatalf("got:\n%s\nwant:\n%s", got, want)
		}
	}
}

func TestStoryFailsIfAGuaranteeDoes(t *testing.T) {
	for says, sabotage := range map[string]func(*stage){
		"while another worker held it": func(s *stage) {
			s.alter(alteration{acquire: func(_ context.Context, _ *node, r *quorum.Request) { r.Kind = quorum.KindForce }})
		},
		"not above the earlier tokens": func(s *stage) {
			s.alter(alteration{grant: func(g *quorum.Grant) { g.Token = 7 }})
		},
		"step 2": func(s *stage) { // one failure stops all locking
			s.open = func(context.Context) (quorum.Store, error) { return quorum.Combine(quorum.Unanimous(), s.a, s.b, s.c) }
		},
		"voted during its quarantine": func(s *stage) {
			s.alter(alteration{acquire: func(ctx context.Context, n *node, r *quorum.Request) {
				if step, _ := n.ReadStep(ctx, *r); step.Quarantine != "" {
					_ = n.Raise(ctx, *r, quorum.Raise{Quarantine: step.Quarantine, Fresh: true})
				}
			}})
		},
		"instead of failing": func(s *stage) { // a dead store is counted
			s.alter(alteration{acquire: func(context.Context, *node, *quorum.Request) { s.b.down.Store(false) }})
		},
		"still has the vote of the failed attempt": func(s *stage) {
			s.alter(alteration{release: func(_ context.Context, _ *node, r *quorum.Request) {
				if s.b.down.Load() {
					r.Key = "another key"
				}
			}})
		},
		"accepted the write of a former holder": func(s *stage) { s.write = func(int64) bool { return true } },
	} {
		t.Run(says, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newStage(io.Discard)
				sabotage(s)
				if err := (Story{}).runOn(t.Context(), s); !errors.Is(err, ErrFailed) || !strings.Contains(err.Error(), says) {
					t.Errorf("error = %v", err)
				}
			})
		})
	}
}
