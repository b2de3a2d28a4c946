package topology

import "testing"

func TestRegisterDetectsMembersSharingAServer(t *testing.T) {
	x := NewServers(3)
	for i, step := range []struct {
		member int
		server string
		want   int
	}{{0, "x", -1}, {1, "y,x", 0}, {1, "", 0}, {2, "", -1}, {0, "z", -1}, {1, "y,x", -1}} {
		if got := x.Register(step.member, step.server); got != step.want {
			t.Errorf("step %d: Register(%d, %q) = %d, want %d", i, step.member, step.server, got, step.want)
		}
	}
	if got := x.All(); got != "z,y,x" {
		t.Errorf("All() = %q", got)
	}
}
