package consulstore

import (
	"strconv"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/storekit/modelstore"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

func TestPredictionsAreBounded(t *testing.T) {
	var p predictor
	const keys = 3 * maxPredictions
	for i := range keys {
		p.record(strconv.Itoa(i), releasedKey{snap: &snapshot{}})
		p.score(strconv.Itoa(i), &prediction{}, &snapshot{countIndex: 1})
	}
	if n := len(p.shared); n == 0 || n > maxPredictions {
		t.Errorf("%d keys are marked as shared, want 1 to %d", n, maxPredictions)
	}
	if _, ok := p.released[strconv.Itoa(keys-1)]; !ok || len(p.released) != maxPredictions {
		t.Errorf("%d keys are remembered (the latest: %t), want %d including the latest", len(p.released), ok, maxPredictions)
	}
}

// TestDataLossEndsPredictions checks the keys that were released before a cluster was wiped. Its indexes
// start over, so a counter with the remembered index could belong to a held lock.
func TestDataLossEndsPredictions(t *testing.T) {
	s, err := New("a", &api.Client{})
	if err != nil {
		t.Fatal(err)
	}
	for _, key := range []string{"before", "after"} {
		s.predictor.record(key, releasedKey{snap: &snapshot{header: header{record: recordValue{Life: 1}}, countIndex: 50}})
	}
	c := s.newCall(request.Acquire, &quorum.Request{Kind: quorum.KindNew})
	s.history.advanceLast(modelstore.Position{Life: 1, Index: 50})
	if c.predict("before") == nil {
		t.Error("the key that was released last is not predicted")
	}
	s.history.advanceLast(modelstore.Position{Life: 2, Index: 50})
	if c.predict("after") != nil {
		t.Error("a key is predicted from its state before the data loss")
	}
}
