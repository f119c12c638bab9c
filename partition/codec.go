package partition

import (
	"google.golang.org/grpc/encoding"
	grpcproto "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/buffer"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// codec is protobuf, with a fast path for the batches that go from a primary to its replicas: who sends them doesn't copy their payloads,
// and who receives them copies each once, from gRPC's buffers to memory of its own.
type codec struct {
	encoding.CodecV2
	payloads *buffer.Pool
}

// NewCodec returns gRPC's codec for protobuf, which this package's messages pass through faster. Both ends may use either.
// It receives payloads in the memory of a pool, which may be nil.
func NewCodec(payloads *buffer.Pool) encoding.CodecV2 {
	return codec{encoding.GetCodecV2(grpcproto.Name), payloads}
}

// largePayload is the size of a payload, in bytes, from which on the fast path pays.
const largePayload = 4 << 10

// Field numbers of ReplicateRequest, LogAppend and LogEntry.
const (
	fieldAppends = 2
	fieldEntries = 6

	fieldHeader  = 1
	fieldPayload = 2
	fieldGone    = 3
	fieldSkipped = 4
)

// Marshal implements encoding.CodecV2. Payloads must stay as they are until gRPC has sent them, which nobody tells.
func (c codec) Marshal(v any) (mem.BufferSlice, error) {
	m, ok := v.(*internalv1.ReplicateRequest)
	if !ok || m.Hello != nil || len(m.Resets) > 0 || m.File != nil {
		return c.CodecV2.Marshal(v)
	}
	var out mem.BufferSlice
	var b []byte // what comes behind out
	for _, a := range m.Appends {
		entries := a.Entries
		a.Entries = nil
		rest, err := proto.Marshal(a)
		a.Entries = entries
		if err != nil {
			return nil, err
		}
		size := len(rest)
		for _, e := range entries {
			size += protowire.SizeTag(fieldEntries) + protowire.SizeBytes(proto.Size(e))
		}
		b = protowire.AppendTag(b, fieldAppends, protowire.BytesType)
		b = append(protowire.AppendVarint(b, uint64(size)), rest...)
		for _, e := range entries {
			b = protowire.AppendTag(b, fieldEntries, protowire.BytesType)
			b = protowire.AppendVarint(b, uint64(proto.Size(e)))
			if len(e.Payload) < largePayload {
				if b, err = (proto.MarshalOptions{}).MarshalAppend(b, e); err != nil {
					return nil, err
				}
				continue
			}
			if len(e.Header) > 0 {
				b = protowire.AppendBytes(protowire.AppendTag(b, fieldHeader, protowire.BytesType), e.Header)
			}
			if e.Gone {
				b = protowire.AppendVarint(protowire.AppendTag(b, fieldGone, protowire.VarintType), 1)
			}
			if e.Skipped > 0 {
				b = protowire.AppendVarint(protowire.AppendTag(b, fieldSkipped, protowire.VarintType), e.Skipped)
			}
			b = protowire.AppendVarint(protowire.AppendTag(b, fieldPayload, protowire.BytesType), uint64(len(e.Payload)))
			out = append(out, mem.SliceBuffer(b), mem.SliceBuffer(e.Payload))
			b = nil
		}
	}
	return append(out, mem.SliceBuffer(b)), nil
}

// Unmarshal implements encoding.CodecV2.
func (c codec) Unmarshal(data mem.BufferSlice, v any) error {
	m, ok := v.(*internalv1.ReplicateRequest)
	if !ok || data.Len() < largePayload {
		return c.CodecV2.Unmarshal(data, v)
	}
	var p pieces
	for _, b := range data {
		p = append(p, b.ReadOnlyData())
	}
	var appends []*internalv1.LogAppend
	ok = p.message(m, fieldAppends, func(p pieces) bool {
		a := &internalv1.LogAppend{}
		var entries []*internalv1.LogEntry
		ok := p.message(a, fieldEntries, func(p pieces) bool {
			e := &internalv1.LogEntry{}
			var payload []byte
			ok := p.message(e, fieldPayload, func(p pieces) bool {
				payload = c.payloads.Join(p)
				return true
			})
			e.Payload = payload
			entries = append(entries, e)
			return ok
		})
		a.Entries = entries
		appends = append(appends, a)
		return ok
	})
	if !ok {
		return c.CodecV2.Unmarshal(data, v) // says what is wrong
	}
	m.Appends = appends
	return nil
}

// pieces are the bytes of a message in several buffers. What was read is cut off in front.
type pieces [][]byte

// message decodes a message, but for the values of one field, which are given to each.
func (p pieces) message(m proto.Message, field protowire.Number, each func(pieces) bool) bool {
	var rest []byte // the other fields
	for p.skipEmpty(); len(p) > 0; p.skipEmpty() {
		tag, ok := p.varint()
		if !ok {
			return false
		}
		num, typ := protowire.DecodeTag(tag)
		if num != field {
			rest = protowire.AppendVarint(rest, tag)
		}
		var n uint64
		switch typ {
		case protowire.VarintType:
			v, ok := p.varint()
			if !ok || num == field {
				return false
			}
			rest = protowire.AppendVarint(rest, v)
			continue
		case protowire.BytesType:
			if n, ok = p.varint(); !ok {
				return false
			}
			if num != field {
				rest = protowire.AppendVarint(rest, n)
			}
		case protowire.Fixed32Type:
			n = 4
		case protowire.Fixed64Type:
			n = 8
		default:
			return false
		}
		value, ok := p.take(n)
		switch {
		case !ok, num == field && (typ != protowire.BytesType || !each(value)):
			return false
		case num != field:
			for _, b := range value {
				rest = append(rest, b...)
			}
		}
	}
	return proto.Unmarshal(rest, m) == nil
}

func (p *pieces) skipEmpty() {
	for len(*p) > 0 && len((*p)[0]) == 0 {
		*p = (*p)[1:]
	}
}

func (p *pieces) varint() (v uint64, ok bool) {
	for shift := 0; shift < 64; shift += 7 {
		if p.skipEmpty(); len(*p) == 0 {
			return 0, false
		}
		c := (*p)[0][0]
		(*p)[0] = (*p)[0][1:]
		if v |= uint64(c&0x7f) << shift; c < 0x80 {
			return v, shift < 63 || c < 2
		}
	}
	return 0, false
}

// take cuts off n bytes.
func (p *pieces) take(n uint64) (value pieces, ok bool) {
	for n > 0 {
		if p.skipEmpty(); len(*p) == 0 {
			return nil, false
		}
		b := (*p)[0]
		k := min(n, uint64(len(b)))
		value, (*p)[0] = append(value, b[:k]), b[k:]
		n -= k
	}
	return value, true
}
