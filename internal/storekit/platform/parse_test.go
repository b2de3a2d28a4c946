package platform

import (
	"testing"
	"time"
)

func TestBootIDHasOneFormOnAllSystems(t *testing.T) {
	const id = "0a1b2c3d4e5f60718293a4b5c6d7e8f9"
	for uuid, want := range map[string]string{
		"0a1b2c3d-4e5f-6071-8293-a4b5c6d7e8f9\n": id,
		"0A1B2C3D-4E5F-6071-8293-A4B5C6D7E8F9":   id,
		"0A1B2C3D-4E5F-6071-8293-A4B5C6D7E8FX":   "",
		"":                                       "",
	} {
		if got, err := parseBootID(uuid); got != want || (err == nil) != (want != "") {
			t.Errorf("parseBootID(%q) = %q, %v; want %q", uuid, got, err, want)
		}
	}
}

func TestOnlyLocalMountsArePrivate(t *testing.T) {
	for _, c := range []struct {
		flags      uint32
		name, want string
	}{{mountLocal | 1, "apfs", ""}, {1, "smbfs", "smbfs"}, {mountLocal, "macfuse", "macfuse"}, {0, "", "unknown file system"}} {
		var name [16]int8
		for i := range len(c.name) {
			name[i] = int8(c.name[i])
		}
		if got := mountNetwork(c.flags, name[:]); got != c.want {
			t.Errorf("mountNetwork(%#x, %q) = %q, want %q", c.flags, c.name, got, c.want)
		}
	}
}

func TestModifiedDirectoryIsNotUntouched(t *testing.T) {
	birth := time.Unix(1_700_000_000, 0)
	for after, want := range map[time.Duration]bool{0: true, time.Microsecond: true, -time.Hour: true, 5 * time.Millisecond: false} {
		if yes, sure := untouchedSince(birth, birth.Add(after)); yes != want || !sure {
			t.Errorf("modified %v after its birth: got %v, %v; want %v, true", after, yes, sure, want)
		}
	}
	if _, sure := untouchedSince(time.Unix(0, 0), birth); sure {
		t.Error("the result is sure without a birth time")
	}
}
