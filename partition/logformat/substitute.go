package logformat

import (
	"slices"

	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/record/formats"
)

// MarkerPayload returns the payload of a cluster transaction's marker. It is one record, so that raw readers need no special case.
func MarkerPayload() []byte {
	var b formats.BatchBuilder
	b.Add(nil, false, []byte("end"))
	return slices.Clone(b.Payload())
}

// Regenerate returns the payload of a marker or a generated batch, which the header determines, in the form that it sets in the header.
// It returns nil for any other batch.
func (h *Header) Regenerate() []byte {
	payload, control := formats.GeneratedPayload(h.Count), h.Flags.Has(FlagControl)
	if control && h.Kafka {
		payload = recordbatch.Marker(KafkaID(h.Producer), h.ProducerEpoch, h.Flags.Has(FlagCommits), int32(h.Schema), h.TimeMicros/1000)
	} else if control {
		payload = MarkerPayload()
	}
	switch {
	case len(payload) == int(h.PayloadLen) && formats.Checksum(payload) == h.PayloadCRC:
		h.Form = Original
		return payload
	case control: // only the timestamp differs
		return h.Rewrite(payload)
	}
	return nil
}

// Blank returns a payload that has the batch's offsets but no records, as if all had been erased, in the form that it sets in the header.
// It depends only on the header, so all replicas produce the same bytes.
func (h *Header) Blank() ([]byte, error) {
	if h.Kafka {
		head := recordbatch.Plain(recordbatch.None)
		if h.Flags.Has(FlagTransactional) {
			head = recordbatch.Transactional(recordbatch.None)
		}
		if h.Producer != 0 {
			head.ProducerID, head.ProducerEpoch, head.BaseSequence = KafkaID(h.Producer), h.ProducerEpoch, int32(h.Sequence)
		}
		head.LastOffsetDelta, head.BaseTimestamp, head.MaxTimestamp = int32(h.Count-1), h.HighestTimestamp, h.HighestTimestamp
		var b recordbatch.Builder
		b.Reset(head)
		body, err := b.Body()
		return h.Rewrite(body), err
	}
	// Readers check the uncompressed size, so the last blank takes all remaining bytes.
	size := max(int(h.Uncompressed), MinBlankBytes)
	raw := make([]byte, 0, size)
	for range min(int(h.Count), size/MinBlankBytes) - 1 {
		raw = formats.AppendBlank(raw, MinBlankBytes)
	}
	body, err := formats.Compress(nil, formats.AppendBlank(raw, size-len(raw)), h.Compression)
	return h.Rewrite(body), err
}

// MinBlankBytes is the size of the smallest blank record in a native batch.
const MinBlankBytes = 2
