package formats

import (
	"iter"
	"slices"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/recordbatch"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// The records of a plain append stay encoded from the socket to the log. This file has the operations on them.

// Tags of millrace.v1.Header.
const (
	tagHeaderName  = 1<<3 | byte(protowire.BytesType)
	tagHeaderValue = 2<<3 | byte(protowire.BytesType)
)

// EncodeRecords returns a builder with some records.
func EncodeRecords(records []*millracev1.Record) (b BatchBuilder) {
	size := 0
	for _, r := range records {
		size += len(r.Key) + len(r.Value)
	}
	b.Grow(len(records), size)
	var headers []byte
	for _, r := range records {
		headers = headers[:0]
		for _, h := range r.Headers {
			headers = AppendHeader(headers, []byte(h.Name), h.Value)
		}
		b.AddWithHeaders(r.Key, r.Key != nil, r.Value, headers)
	}
	return b
}

// ParseRecords returns a builder with the records of an encoded millrace.v1.Records. It shares their memory if they are encoded as a builder would
// encode them. Errors: fault.Invalid.
func ParseRecords(encoded []byte) (BatchBuilder, error) {
	count, size, keyed, it := 0, 0, false, NewIter(encoded)
	for it.Next() && (it.headers == nil || onlyHeaders(it.headers)) {
		count, keyed = count+1, keyed || it.hasKey
		size += 1 + protowire.SizeBytes(recordSize(it.key, it.hasKey, it.value, it.headers))
		if size != len(encoded)-len(it.rest) {
			return reencode(encoded)
		}
	}
	if size != len(encoded) {
		return reencode(encoded)
	}
	return BatchBuilder{buf: slices.Clip(encoded), count: count, keyed: keyed}, nil
}

// reencode is ParseRecords for records with unknown, repeated or omitted fields, and for malformed ones.
func reencode(encoded []byte) (BatchBuilder, error) {
	var m millracev1.Records
	if err := proto.Unmarshal(encoded, &m); err != nil {
		return BatchBuilder{}, fault.Wrap(fault.Invalid, err, "the records of the request are malformed")
	}
	return EncodeRecords(m.Records), nil
}

// Cut removes as many of the first records as fit into some bytes, and returns them. With atLeastOne, the first record may be larger. The result
// shares the memory of b.
func (b *BatchBuilder) Cut(bytes int, atLeastOne bool) (head BatchBuilder) {
	end, count := len(b.buf), b.count
	if end > bytes {
		end, count = 0, 0
		for it := NewIter(b.buf); it.Next() && (len(b.buf)-len(it.rest) <= bytes || atLeastOne && count == 0); count++ {
			end = len(b.buf) - len(it.rest)
		}
	}
	head = BatchBuilder{buf: b.buf[:end:end], count: count, keyed: b.keyed}
	b.buf, b.count = b.buf[end:], b.count-count
	return head
}

// AddAll appends a copy of other records.
func (b *BatchBuilder) AddAll(other BatchBuilder) {
	b.Grow(0, len(other.buf))
	b.buf, b.count, b.keyed = append(b.buf, other.buf...), b.count+other.count, b.keyed || other.keyed
}

// Values yields the values of the records.
func (b *BatchBuilder) Values(yield func([]byte) bool) {
	for it := NewIter(b.buf); it.Next() && yield(it.value); {
	}
}

// AppendHeader appends a header as a field of millrace.v1.Record. A nil value is null.
func AppendHeader(dst, name, value []byte) []byte {
	size := 1 + protowire.SizeBytes(len(name))
	if value != nil {
		size += 1 + protowire.SizeBytes(len(value))
	}
	dst = protowire.AppendVarint(append(dst, tagRecordHeader), uint64(size))
	if dst = protowire.AppendBytes(append(dst, tagHeaderName), name); value != nil {
		dst = protowire.AppendBytes(append(dst, tagHeaderValue), value)
	}
	return dst
}

// EncodedHeaders returns the fields of a native record from its first header on, or nil if it has no headers.
func (it *Iter) EncodedHeaders() []byte { return it.headers }

// Headers returns the record's headers.
func (it *Iter) Headers() (out recordbatch.Headers) {
	if it.kafka != nil && it.headers == nil {
		return it.kafka.Headers
	}
	for number, header := range bytesFields(it.headers) {
		if number == fieldRecordHeaders {
			name, value := parseHeader(header)
			out.Add(string(name), value)
		}
	}
	return out
}

func parseHeader(header []byte) (name, value []byte) {
	for number, data := range bytesFields(header) {
		switch number {
		case 1:
			name = data
		case 2:
			value = data
		}
	}
	return name, value
}

// onlyHeaders reports whether some fields of a record are exactly what AppendHeader writes for valid names.
func onlyHeaders(fields []byte) bool {
	var buf [256]byte
	again := buf[:0]
	for _, header := range bytesFields(fields) {
		name, value := parseHeader(header)
		if !utf8.Valid(name) {
			return false
		}
		again = AppendHeader(again, name, value)
	}
	return slices.Equal(again, fields)
}

// bytesFields yields the length-delimited fields of a message, up to the first malformed field.
func bytesFields(message []byte) iter.Seq2[protowire.Number, []byte] {
	return func(yield func(protowire.Number, []byte) bool) {
		for len(message) > 0 {
			number, wire, size := protowire.ConsumeField(message)
			if size < 0 {
				return
			}
			if _, _, tag := protowire.ConsumeTag(message); wire == protowire.BytesType {
				if data, _ := protowire.ConsumeBytes(message[tag:]); !yield(number, data) {
					return
				}
			}
			message = message[size:]
		}
	}
}
