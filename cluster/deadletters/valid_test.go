package deadletters

import (
	"math/rand/v2"
	"testing"

	"github.com/millrace/millrace/internal/ids"
)

// TestValid compares the ranges with a set of offsets. skip must never pass an offset that was not added.
func TestValid(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	id := logID{stream: 7, partition: 3}
	for round := range 200 {
		var v Valid
		var model [1000]bool
		v.skip(id, 1, 0)
		adds := 1 + random.IntN(3*maxSpans)
		for range adds {
			from := random.IntN(980)
			to := from + 1 + random.IntN(1+round%19)
			v.Add(id.partition, id.stream, ids.Offset(from), ids.Offset(to))
			for i := from; i < to; i++ {
				model[i] = true
			}
		}
		if n := len(v.logs[id].spans); n > maxSpans {
			t.Fatalf("round %d: %d ranges", round, n)
		}
		for next := 0; next < len(model); next += 1 + random.IntN(5) {
			want := next
			for model[want] {
				want++
			}
			if got, _ := v.skip(id, 1, ids.Offset(next)); int(got) < next || int(got) > want || int(got) < want && adds <= maxSpans {
				t.Fatalf("round %d: skipped from %d to %d instead of %d", round, next, got, want)
			}
		}
	}
}

func TestValidForgets(t *testing.T) {
	var v Valid
	id := logID{stream: 7, partition: 3}
	v.skip(id, 1, 0)
	v.Add(id.partition, id.stream, 0, 10)
	if got, _ := v.skip(id, 2, 0); got != 0 {
		t.Errorf("skipped to %d with a range of an earlier epoch", got)
	}
	if v.forget(func(s ids.StreamID) bool { return s == id.stream }); len(v.logs) != 0 {
		t.Error("a dropped stream is kept")
	}
}
