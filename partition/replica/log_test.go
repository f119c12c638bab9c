package replica

import (
	"errors"
	"testing"

	"github.com/millrace/millrace/partition/logformat"
)

// A follower that cannot roll back a producer's record stops, because it could later mistake a new batch for a duplicate.
func TestTruncationStopsAtUnreadableProducer(t *testing.T) {
	r, term := testReplica("b", "a", "b"), logformat.Term{Epoch: 2, Boot: 1}
	var readErr error
	r.log.producers.load = func(logformat.ProducerKey) (logformat.ProducerRecord, bool, error) {
		return logformat.ProducerRecord{}, false, readErr
	}
	r.hear("a", term, 1)
	if !r.take(&entry{Entry: logformat.Entry{Header: logformat.Header{Stream: 1, Count: 1, LSN: 1, Term: term, Producer: 7, Sequence: 1}}}) {
		t.Fatal(r.Status().Err)
	}
	r.log.producers.forget(0)
	readErr = errors.New("unreadable")
	if r.cutTo(0) || !errors.Is(r.Status().Err, readErr) || r.Status().Last != 0 {
		t.Errorf("after the truncation: %+v", r.Status())
	}
}
