package main

import "testing"

func TestHoldersDetectOverlaps(t *testing.T) {
	writer := exclusive("a")
	reader := claim{keys: writer.keys, shared: true, limit: 1}
	slot := claim{keys: writer.keys, limit: 2}
	// Only the last claim of each case overlaps.
	for name, claims := range map[string][]claim{
		"two writers":             {writer, exclusive("b"), writer},
		"a writer after readers":  {reader, reader, writer},
		"a reader after a writer": {writer, reader},
		"groups":                  {exclusive("a", "b"), exclusive("c", "b")},
		"slots":                   {slot, slot, slot},
	} {
		var h holders
		h.enter(writer)
		h.leave(writer)
		for i, c := range claims {
			if got, want := h.enter(c), i < len(claims)-1; got != want {
				t.Errorf("%s: holder %d is compatible = %v, want %v", name, i, got, want)
			}
		}
	}
}
