package replica

import (
	"testing"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/internal/batchtest"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
)

// TestHeldProducer: when a new producer's first batch has waited too long for the partition to open, those behind it go with it.
func TestHeldProducer(t *testing.T) {
	opt := &Options{HoldWait: time.Second, AckTimeout: time.Second, StartGrace: time.Second, CommitTimeout: time.Second, MinInSync: 1}
	r := New(0, "a", 1, opt, func(logformat.ProducerKey) (logformat.ProducerRecord, bool, error) {
		return logformat.ProducerRecord{}, false, nil
	}, 16)
	r.log.cat = &Catalog{Streams: map[ids.StreamID]*internalv1.StreamDef{1: {Stream: &streamv1.Stream{Id: 1}}}, NextID: 2}
	r.configure(0, &internalv1.PartitionConfig{Epoch: 1, Primary: "a", Replicas: []string{"a"}, InSync: []string{"a"}})
	for i, producer := range []int64{7, 8, 7} {
		h, err := logformat.KafkaHeader(batchtest.Kafka(producer, 0, int32(i/2), 0, "v"))
		if err != nil {
			t.Fatal(err)
		}
		h.Stream = 1
		r.Sequencer().Append(time.Duration(i)*100*time.Millisecond, &Request{Header: h})
	}
	r.Elapse(time.Second) // the first one's time is over
	r.Sequencer().Tick(time.Second, 5, 1)
	if len(r.fx.Done) != 2 || r.log.end != 1 || r.log.tail.at(1).Producer != 8|logformat.KafkaProducerBit {
		t.Fatalf("%d refused, %d taken", len(r.fx.Done), r.log.end)
	}
}
