package commits

import (
	"context"
	"testing"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/replica"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
)

// scriptedSender answers each batch with the next of its errors, and records the batch's producer and sequence number.
type scriptedSender struct {
	errs []error
	sent []producer
}

func (s *scriptedSender) Send(_ context.Context, _ *streamv1.Stream, w Write, _ ids.Tick, done func(*millracev1.Appended, error)) {
	s.sent = append(s.sent, producer{w.Batches[0].ProducerId, w.Batches[0].Sequence})
	done(&millracev1.Appended{Tick: 7}, s.errs[len(s.sent)-1])
}

// A partition drops a batch whose sequence number it has seen, so a number may be used again only if its batch was certainly rejected.
func TestProducersNumberBatches(t *testing.T) {
	lost, conflict := fault.New(fault.Unavailable, "lost"), fault.New(fault.Conflict, "changed").WithReason(replica.ReasonChanged)
	sender := &scriptedSender{errs: []error{lost, nil, conflict, fault.New(fault.Internal, "unknown"), nil}}
	producers := NewProducers(sender)
	for i, succeeds := range []bool{true, false, false, true} {
		_, err := producers.Append(t.Context(), &streamv1.Stream{Id: 1}, Write{Batches: []Batch{{Batch: &millracev1.Batch{}}}}, 0)
		if (err == nil) != succeeds {
			t.Fatalf("append %d: %v", i, err)
		}
	}
	first, last := sender.sent[0].id, sender.sent[4].id
	for i, want := range []producer{{first, 1}, {first, 1}, {first, 2}, {first, 2}, {last, 1}} {
		if sender.sent[i] != want || first == last {
			t.Fatalf("batch %d: sent %v", i, sender.sent)
		}
	}
}
