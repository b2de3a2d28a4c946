package core

import "testing"

func TestOnlyStoresWithoutATraceOfAChangeConfirmAMismatch(t *testing.T) {
	const own, other Fingerprint = 1, 2
	serves := func(sets Fingerprints) SetsResponse { return SetsResponse{Responded: true, Sets: sets} }
	plain, foreign, silent := serves(FingerprintsOf(own)), serves(FingerprintsOf(other)), SetsResponse{}
	flagged, joined := serves(withBehindFlag(own)), serves(FingerprintsOf(other, own))
	for name, c := range map[string]struct {
		readings []SetsResponse
		want     bool
	}{
		"new stores and a used one":        {[]SetsResponse{plain, plain, foreign}, true},
		"a quorum has a mismatch":          {[]SetsResponse{flagged, foreign, foreign}, true},
		"a store has missed a change":      {[]SetsResponse{plain, flagged, foreign}, false},
		"a store has missed its start":     {[]SetsResponse{joined, joined, foreign}, false},
		"the store has since been updated": {[]SetsResponse{plain, plain, plain}, false},
		"too few stores respond":           {[]SetsResponse{plain, silent, foreign}, false},
	} {
		if got := ConfirmsMismatch(func(m Mask) bool { return m.Len() >= 2 }, own, c.readings); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
