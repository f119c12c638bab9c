// Package batchtest builds batches for the tests of package partition and its parts. Only tests may import it.
package batchtest

import (
	"slices"

	"github.com/millrace/millrace/internal/recordbatch"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record/formats"
)

// Native returns an uncompressed batch of records without keys.
func Native(producer, sequence uint64, values ...string) *millracev1.Batch {
	var b formats.BatchBuilder
	for _, v := range values {
		b.Add(nil, false, []byte(v))
	}
	payload := slices.Clone(b.Payload())
	return &millracev1.Batch{
		ProducerId: producer, Sequence: sequence, Count: uint32(len(values)), UncompressedBytes: uint32(len(payload)),
		Crc32C: formats.Checksum(payload), Payload: payload,
	}
}

// Transactional is the attribute of a Kafka batch in a transaction.
const Transactional = 1 << 4

// Kafka returns the body of a Kafka record batch. A negative producer means none.
func Kafka(producer int64, epoch int16, sequence int32, attributes int16, values ...string) []byte {
	var b recordbatch.Builder
	h := recordbatch.Plain(recordbatch.None)
	if h.Attributes |= attributes; producer >= 0 {
		h.ProducerID, h.ProducerEpoch, h.BaseSequence = producer, epoch, sequence
	}
	b.Reset(h)
	for i, v := range values {
		b.Add(&recordbatch.Record{OffsetDelta: int32(i), Timestamp: 1000 + 10*int64(i), Value: []byte(v)})
	}
	body, err := b.Body()
	if err != nil {
		panic(err)
	}
	return slices.Clone(body)
}
