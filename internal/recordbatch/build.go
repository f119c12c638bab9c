package recordbatch

import (
	"encoding/binary"

	"github.com/millrace/millrace/internal/fault"
)

// Builder makes the body of a batch one record at a time. It keeps its memory from batch to batch, and is not for concurrent use.
type Builder struct {
	head Head
	buf  []byte // head and records
	out  []byte // the compressed body

	rows   bool   // see ResetRows
	saved  int    // bytes by which the restored records are larger than those in buf
	tagged []byte // the last value with its tag
}

// Reset begins a batch with the producer, codec and attributes of a head. Its LastOffsetDelta stays where the records end before: a batch
// of which records were taken uses up all the same offsets. The other fields come from the records; without any the timestamps stay.
func (b *Builder) Reset(h Head) {
	h.Count = 0
	b.head, b.rows, b.saved = h, false, 0
	b.buf = append(b.buf[:0], make([]byte, HeadLen)...)
}

// Plain is the head of a batch without a producer's numbers.
func Plain(c Codec) Head {
	return Head{Attributes: int16(c), ProducerID: NoProducer, ProducerEpoch: NoProducer, BaseSequence: NoProducer}
}

// Transactional is the head of a batch that is part of a transaction; see SetProducer.
func Transactional(c Codec) Head {
	h := Plain(c)
	h.Attributes |= transactionalBit
	return h
}

// Add appends a record, whose OffsetDelta is higher than all before. It copies what it holds.
func (b *Builder) Add(r *Record) {
	if b.rows && r.Value != nil {
		b.addTagged(r, tagVerbatim, len(r.Value))
	} else {
		b.add(r)
	}
}

func (b *Builder) add(r *Record) {
	if b.head.Count == 0 {
		b.head.BaseTimestamp, b.head.MaxTimestamp = r.Timestamp, r.Timestamp
	}
	b.head.MaxTimestamp = max(b.head.MaxTimestamp, r.Timestamp)
	b.head.LastOffsetDelta = max(b.head.LastOffsetDelta, r.OffsetDelta)
	b.head.Count++
	b.buf = appendRecord(b.buf, b.head.BaseTimestamp, r)
}

// Bytes returns the body's size in bytes before compression, with JSON in the place of binary rows.
func (b *Builder) Bytes() int { return len(b.buf) + b.saved }

// Count returns how many records were added.
func (b *Builder) Count() int { return int(b.head.Count) }

// Body returns the batch; it belongs to the builder and is valid until the next Reset. Records over MaxUnpackedBytes, which nobody would read, are fault.TooLarge.
func (b *Builder) Body() ([]byte, error) {
	if b.Bytes()-HeadLen > MaxUnpackedBytes {
		return nil, tooLarge(MaxUnpackedBytes)
	}
	b.head.append(b.buf[:0])
	if b.head.Codec() == None || b.head.Count == 0 {
		return b.buf, nil
	}
	out, err := b.head.Codec().pack(append(b.out[:0], b.buf[:HeadLen]...), b.buf[HeadLen:])
	if err != nil {
		return nil, fault.Wrap(fault.KindOf(err), err, "could not compress a record batch")
	}
	b.out = out
	return out, nil
}

func appendRecord(dst []byte, baseTimestamp int64, r *Record) []byte {
	size := 1 + varintLen(r.Timestamp-baseTimestamp) + varintLen(int64(r.OffsetDelta)) + bytesLen(r.Key) + bytesLen(r.Value) +
		varintLen(int64(r.Headers.count)) + len(r.Headers.raw)
	dst = binary.AppendVarint(dst, int64(size))
	dst = append(dst, 0)
	dst = binary.AppendVarint(dst, r.Timestamp-baseTimestamp)
	dst = binary.AppendVarint(dst, int64(r.OffsetDelta))
	dst = appendBytes(appendBytes(dst, r.Key), r.Value)
	dst = binary.AppendVarint(dst, int64(r.Headers.count))
	return append(dst, r.Headers.raw...)
}

// appendBytes writes bytes with their length before them; nil is null.
func appendBytes(dst, b []byte) []byte {
	if b == nil {
		return binary.AppendVarint(dst, -1)
	}
	return append(binary.AppendVarint(dst, int64(len(b))), b...)
}

func bytesLen(b []byte) int {
	if b == nil {
		return 1
	}
	return varintLen(int64(len(b))) + len(b)
}

func varintLen(v int64) int {
	n := 1
	for u := uint64(v)<<1 ^ uint64(v>>63); u >= 0x80; u >>= 7 {
		n++
	}
	return n
}

// Behind returns the body of a batch, uncompressed, without the records before an offset delta, which becomes its base.
func Behind(body []byte, delta int32) ([]byte, error) {
	it, err := Open(body, nil)
	if err != nil {
		return nil, err
	}
	h := it.Head()
	h.Attributes &^= codecBits
	h.LastOffsetDelta = max(0, h.LastOffsetDelta-delta)
	var b Builder
	b.Reset(h)
	for it.Next() {
		if it.OffsetDelta >= delta {
			it.OffsetDelta -= delta
			b.Add(&it.Record)
		}
	}
	if it.Err() != nil {
		return nil, it.Err()
	}
	return b.Body()
}

// AppendUncompressed appends a body without its compression. buf is as for Open, and so are the errors.
func AppendUncompressed(dst, body []byte, buf *[]byte) ([]byte, error) {
	it, err := Open(body, buf)
	if err != nil {
		return dst, err
	}
	it.head.Attributes &^= codecBits
	return append(it.head.append(dst), it.rest...), nil
}

// AppendCompressed is the inverse of AppendUncompressed, apart from the compressor's choices. Errors: Corrupted, Unsupported.
func AppendCompressed(dst, body []byte, c Codec) ([]byte, error) {
	h, err := ParseHead(body)
	if err != nil || c == None {
		return append(dst, body...), err
	}
	h.Attributes |= int16(c)
	return c.pack(h.append(dst), body[HeadLen:])
}
