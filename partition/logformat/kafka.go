package logformat

import (
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/recordbatch"
)

// IsClusterTxn reports whether the producer ID of a transactional batch names a cluster transaction rather than a Kafka producer.
func IsClusterTxn(producer uint64) bool { return producer&KafkaProducerBit == 0 }

// KafkaHeader returns the header fields that the body of a Kafka record batch determines. Errors: Invalid.
func KafkaHeader(body []byte) (out Header, err error) {
	b, err := recordbatch.ParseHead(body)
	if err != nil {
		return out, fault.Wrap(fault.Invalid, err, "a record batch")
	}
	idempotent := b.ProducerID >= 0
	switch {
	case b.Count != b.LastOffsetDelta+1:
		return out, fault.New(fault.Invalid, "invalid record batch: %d records span %d offsets", b.Count, int64(b.LastOffsetDelta)+1)
	case idempotent && (b.ProducerEpoch < 0 || b.BaseSequence < 0 && !b.Control()):
		return out, fault.New(fault.Invalid, "a record batch of producer %d has epoch %d and sequence %d; neither may be negative", b.ProducerID, b.ProducerEpoch, b.BaseSequence)
	case !idempotent && (b.Transactional() || b.Control()):
		return out, fault.New(fault.Invalid, "a transactional record batch has no producer ID")
	}
	out = Header{Kafka: true, Count: uint32(b.Count), HighestTimestamp: min(max(b.MaxTimestamp, 0), MaxTimestamp)}
	if idempotent {
		out.Producer, out.ProducerEpoch, out.Sequence = uint64(b.ProducerID)|KafkaProducerBit, b.ProducerEpoch, uint64(max(b.BaseSequence, 0))
	}
	if b.Transactional() {
		out.Flags |= FlagTransactional
	}
	if !b.Control() {
		return out, nil
	}
	commit, coordinator, err := recordbatch.ParseMarker(body)
	if err != nil {
		return out, fault.Wrap(fault.Invalid, err, "a control batch")
	}
	out.Flags, out.Schema, out.Sequence = out.Flags|FlagControl, uint32(coordinator), 0
	if commit {
		out.Flags |= FlagCommits
	}
	return out, nil
}

// KafkaID returns a producer's id as its client knows it: -1 where the batch has none.
func KafkaID(producer uint64) int64 {
	if producer == 0 {
		return recordbatch.NoProducer
	}
	return int64(producer &^ KafkaProducerBit)
}
