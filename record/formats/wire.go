package formats

import (
	"hash/crc32"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// Tags of millrace.v1.Records and Record, all in one byte.
const (
	tagRecordsRecord = 1<<3 | byte(protowire.BytesType)
	tagRecordKey     = 1<<3 | byte(protowire.BytesType)
	tagRecordValue   = 2<<3 | byte(protowire.BytesType)
	tagRecordHeader  = fieldRecordHeaders<<3 | byte(protowire.BytesType)

	fieldRecordHeaders = 3
)

// BatchBuilder builds an encoded millrace.v1.Records one record at a time, without allocating once its memory has grown.
// The zero value is an empty batch. It is not for concurrent use.
type BatchBuilder struct {
	buf   []byte
	count int
	keyed bool // a record may have a key
}

// Add appends a record; it copies key and value. hasKey false: the record has no key.
func (b *BatchBuilder) Add(key []byte, hasKey bool, value []byte) {
	if n := len(value); !hasKey && n+2 < 0x80 { // each length is one byte
		b.buf = append(append(b.buf, tagRecordsRecord, byte(n+2), tagRecordValue, byte(n)), value...)
		b.count++
		return
	}
	b.AddWithHeaders(key, hasKey, value, nil)
}

// AddWithHeaders is Add for a record with the headers that AppendHeader has encoded.
func (b *BatchBuilder) AddWithHeaders(key []byte, hasKey bool, value, headers []byte) {
	b.buf = append(b.buf, tagRecordsRecord)
	b.buf = protowire.AppendVarint(b.buf, uint64(recordSize(key, hasKey, value, headers)))
	if hasKey {
		b.buf, b.keyed = append(b.buf, tagRecordKey), true
		b.buf = protowire.AppendBytes(b.buf, key)
	}
	b.buf = append(b.buf, tagRecordValue)
	b.buf = append(protowire.AppendBytes(b.buf, value), headers...)
	b.count++
}

// recordSize returns the size of an encoded millrace.v1.Record.
func recordSize(key []byte, hasKey bool, value, headers []byte) int {
	size := 1 + protowire.SizeBytes(len(value)) + len(headers)
	if hasKey {
		size += 1 + protowire.SizeBytes(len(key))
	}
	return size
}

// Grow makes room for further records with so many bytes in total.
func (b *BatchBuilder) Grow(records, bytes int) {
	const framing = 8 // of a record, unless it is large
	if need := bytes + records*framing; cap(b.buf)-len(b.buf) < need {
		b.buf = slices.Grow(b.buf, max(need, len(b.buf)))
	}
}

// Bytes returns the size of Payload in bytes.
func (b *BatchBuilder) Bytes() int { return len(b.buf) }

// Count returns how many records were added.
func (b *BatchBuilder) Count() int { return b.count }

// MayHaveKeys returns false only if no record has a key.
func (b *BatchBuilder) MayHaveKeys() bool { return b.keyed }

// Payload returns the encoded Records; it belongs to the builder and is valid until the next Add or Reset.
func (b *BatchBuilder) Payload() []byte { return b.buf }

// Batch returns the records as an uncompressed batch for a partition. It shares the memory of Payload.
func (b *BatchBuilder) Batch(p ids.PartitionID) *millracev1.Batch {
	return &millracev1.Batch{Partition: uint32(p), Count: uint32(b.count), UncompressedBytes: uint32(len(b.buf)), Crc32C: Checksum(b.buf), Payload: b.buf}
}

// Reset empties the batch and keeps its memory.
func (b *BatchBuilder) Reset() { *b = BatchBuilder{buf: b.buf[:0]} }

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Checksum returns the CRC-32C of payload.
func Checksum(payload []byte) uint32 { return crc32.Checksum(payload, castagnoli) }

// Iter walks over an encoded millrace.v1.Records. Keys and values alias it. Fields that it doesn't know are skipped, so
// that a newer client's records can be read. It fails on binary rows; see RestoreJSON.
type Iter struct {
	rest    []byte
	size    int
	key     []byte
	value   []byte
	headers []byte // see EncodedHeaders
	hasKey  bool
	erased  ids.Offset
	err     error
	kafka   *recordbatch.Record // where the records are of Kafka's clients
}

// NewIter returns an iterator before the first record of raw, which must be uncompressed.
func NewIter(raw []byte) Iter { return Iter{rest: raw, size: len(raw)} }

// Next moves to the next record and reports whether there is one. It returns false at the end and at the first byte
// that isn't valid; Err distinguishes the two.
func (it *Iter) Next() bool {
	// Most records are a short value without a key, so that the two tags and the two lengths are a byte each.
	if b := it.rest; len(b) >= 4 && b[0] == tagRecordsRecord && b[1] < 0x80 && b[2] == tagRecordValue && int(b[3]) == int(b[1])-2 {
		if end := 2 + int(b[1]); end <= len(b) {
			it.key, it.hasKey, it.value, it.headers, it.rest = nil, false, b[4:end:end], nil, b[end:]
			return true
		}
	}
	for len(it.rest) > 0 {
		if it.rest[0] == tagRecordsRecord {
			return it.record(1)
		}
		if n := BlankSize(it.rest); n > 0 {
			it.rest, it.erased = it.rest[n:], it.erased+1
			continue
		}
		num, typ, n := protowire.ConsumeField(it.rest)
		if n < 0 || num > protowire.MaxValidNumber {
			return it.fail()
		}
		if num == 1 && typ == protowire.BytesType { // a tag in more bytes than it needs
			_, _, tag := protowire.ConsumeTag(it.rest)
			return it.record(tag)
		}
		it.rest = it.rest[n:]
	}
	return false
}

// record reads the record whose length stands skip bytes ahead.
func (it *Iter) record(skip int) bool {
	body, n := consumeBytes(it.rest[skip:])
	if n < 0 {
		return it.fail()
	}
	it.rest = it.rest[skip+n:]
	it.key, it.value, it.hasKey, it.headers = nil, body[:0], false, nil // an empty value may be left out, and isn't null
	for len(body) > 0 {
		switch body[0] {
		case tagRecordValue:
			v, n := consumeBytes(body[1:])
			if n < 0 {
				return it.fail()
			}
			it.value, body = v, body[1+n:]
		case tagRecordKey:
			k, n := consumeBytes(body[1:])
			if n < 0 {
				return it.fail()
			}
			it.key, it.hasKey, body = k, true, body[1+n:]
		default:
			num, typ, n := protowire.ConsumeField(body)
			if n < 0 || num > protowire.MaxValidNumber {
				return it.fail()
			}
			if typ == protowire.BytesType && num <= 2 {
				_, _, tag := protowire.ConsumeTag(body)
				v, _ := protowire.ConsumeBytes(body[tag:])
				if num == 1 {
					it.key, it.hasKey = v, true
				} else {
					it.value = v
				}
			}
			if typ == protowire.BytesType && num == fieldRecordHeaders && it.headers == nil {
				it.headers = body
			}
			body = body[n:]
		}
	}
	return true
}

func (it *Iter) fail() bool {
	it.err = fault.New(fault.Corrupted, "the batch is not an encoded millrace.v1.Records: bad field in the record at byte %d of %d",
		it.size-len(it.rest), it.size)
	it.rest, it.key, it.value, it.hasKey, it.headers = nil, nil, nil, false, nil
	return false
}

// consumeBytes is protowire.ConsumeBytes with a fast path for lengths of one and two bytes.
func consumeBytes(b []byte) ([]byte, int) {
	if len(b) > 1 {
		n, at := int(b[0]), 1
		if n >= 0x80 && b[1] < 0x80 {
			n, at = n&0x7f|int(b[1])<<7, 2
		}
		if n < 0x80 || at == 2 {
			if n > len(b)-at {
				return nil, -1
			}
			return b[at : at+n : at+n], at + n
		}
	}
	return protowire.ConsumeBytes(b)
}

// Key returns the record's key and whether it has one.
func (it *Iter) Key() ([]byte, bool) { return it.key, it.hasKey }

// Value returns the record's value.
func (it *Iter) Value() []byte { return it.value }

// Size returns the bytes of the record's key, value and native headers, which --max-record limits.
func (it *Iter) Size() int { return len(it.key) + len(it.value) + len(it.headers) }

// Erased returns how many erased records Next has skipped so far. Each occupies an offset.
func (it *Iter) Erased() ids.Offset { return it.erased }

// Skip moves past the next n offsets.
func (it *Iter) Skip(n int) {
	for range n {
		if size := BlankSize(it.rest); size > 0 {
			it.rest, it.erased = it.rest[size:], it.erased+1
		} else {
			it.Next()
		}
	}
}

// Rest returns the encoded records that are yet to come.
func (it *Iter) Rest() []byte { return it.rest }

// Err returns what stopped Next (fault.Corrupted), or nil at a proper end.
func (it *Iter) Err() error { return it.err }

// CheckRecords returns fault.Invalid unless raw is an encoded millrace.v1.Records of exactly count records. A client's batch must pass it before it is
// assigned offsets.
func CheckRecords(raw []byte, count int) error {
	it, n := NewIter(raw), 0
	for it.Next() {
		n++
	}
	if it.err != nil {
		return fault.Wrap(fault.Invalid, it.err, "batch rejected")
	}
	if n != count || it.erased > 0 {
		return fault.New(fault.Invalid, "batch rejected: it contains %d records but declares %d", n, count)
	}
	return nil
}
