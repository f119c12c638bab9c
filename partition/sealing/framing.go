package sealing

import (
	"encoding/binary"
	"math/bits"

	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/record/formats"
)

// The parts of a record that have templates.
const (
	keyPart = iota
	valuePart
	headersPart // of a Kafka record: their number and their encoding; of a native one: their fields
	partKinds
)

// parts is a record. A nil part is null.
//
// A native record without a value stands for the blank of an erased one, which is its key. A Kafka record without headers stands for a missing offset.
type parts struct {
	text           [partKinds][]byte
	timestampDelta int64 // of a Kafka record
}

// maxMissing bounds the missing offsets of a Kafka batch that is sealed.
const maxMissing = 1 << 16

// split calls fn for the records of an uncompressed payload, as far as it can read them. It does not notice an unusual encoding, such as
// a varint with needless bytes. Such a batch is not rebuilt identically, and so stays unsealed.
func split(raw []byte, kafka bool, fn func(*parts)) {
	var p parts
	if !kafka {
		for it := formats.NewIter(raw); ; fn(&p) {
			if n := formats.BlankSize(it.Rest()); n > 0 {
				p.text = [partKinds][]byte{keyPart: it.Rest()[:n]}
				it.Skip(1)
				continue
			}
			if !it.Next() {
				return
			}
			key, hasKey := it.Key()
			if p.text = [partKinds][]byte{valuePart: it.Value(), headersPart: it.EncodedHeaders()}; hasKey {
				p.text[keyPart] = key
			}
		}
	}
	next := int64(0)
	for in := (kafkaInput{rest: raw[recordbatch.HeadLen:]}); len(in.rest) > 0; fn(&p) {
		body := in.bytes()
		if len(body) == 0 {
			return
		}
		r := kafkaInput{rest: body[1:]} // after the attributes
		p.timestampDelta = r.varint()
		for delta := r.varint(); next < min(delta, maxMissing); next++ {
			fn(&parts{})
		}
		next++
		p.text[keyPart], p.text[valuePart] = r.bytes(), r.bytes()
		p.text[headersPart] = r.rest
	}
}

// kafkaInput consumes the fields of Kafka records. It is empty after a failure.
type kafkaInput struct{ rest []byte }

func (in *kafkaInput) varint() int64 {
	v, n := binary.Varint(in.rest)
	if n <= 0 {
		in.rest = nil
		return -1
	}
	in.rest = in.rest[n:]
	return v
}

func (in *kafkaInput) bytes() (b []byte) {
	if n := in.varint(); n > int64(len(in.rest)) {
		in.rest = nil
	} else if n >= 0 {
		b, in.rest = in.rest[:n], in.rest[n:]
	}
	return b
}

// appendNative appends a record as an element of millrace.v1.Records.
func (p *parts) appendNative(dst []byte) []byte {
	const field1, field2 = 1<<3 | 2, 2<<3 | 2
	key, value, headers := p.text[keyPart], p.text[valuePart], p.text[headersPart]
	if value == nil {
		return append(dst, key...)
	}
	size := 1 + uvarintLen(uint64(len(value))) + len(value) + len(headers)
	if key != nil {
		size += 1 + uvarintLen(uint64(len(key))) + len(key)
	}
	if dst = binary.AppendUvarint(append(dst, field1), uint64(size)); key != nil {
		dst = append(binary.AppendUvarint(append(dst, field1), uint64(len(key))), key...)
	}
	dst = append(binary.AppendUvarint(append(dst, field2), uint64(len(value))), value...)
	return append(dst, headers...)
}

// appendKafka appends a record as the i-th of a Kafka batch.
func (p *parts) appendKafka(dst []byte, i int64) []byte {
	key, value, headers := p.text[keyPart], p.text[valuePart], p.text[headersPart]
	if headers == nil {
		return dst
	}
	size := 1 + varintLen(p.timestampDelta) + varintLen(i) + varintLen(lengthOf(key)) + len(key) + varintLen(lengthOf(value)) + len(value) + len(headers)
	dst = append(binary.AppendVarint(dst, int64(size)), 0)
	dst = binary.AppendVarint(binary.AppendVarint(dst, p.timestampDelta), i)
	dst = append(binary.AppendVarint(dst, lengthOf(key)), key...)
	dst = append(binary.AppendVarint(dst, lengthOf(value)), value...)
	return append(dst, headers...)
}

func lengthOf(b []byte) int64 {
	if b == nil {
		return -1
	}
	return int64(len(b))
}

func uvarintLen(u uint64) int { return (bits.Len64(u|1) + 6) / 7 }

func varintLen(v int64) int { return uvarintLen(uint64(v<<1 ^ v>>63)) }

// baseTimestamp returns that of a Kafka batch's head, in milliseconds.
func baseTimestamp(head []byte) int64 { return int64(binary.BigEndian.Uint64(head[6:])) }
