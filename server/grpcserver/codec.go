package grpcserver

import (
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/partition"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// appendCodec is protobuf with a fast path for large appends. Their payload or records are copied once, instead of into a zeroed gRPC buffer and then
// again into the message. Other messages go to the codec of package partition.
type appendCodec struct {
	encoding.CodecV2
	buffers *buffer.Pool
}

func newAppendCodec(buffers *buffer.Pool) appendCodec {
	return appendCodec{partition.NewCodec(buffers), buffers}
}

// largeAppend is the smallest message, in bytes, for which the fast path is faster.
const largeAppend = 4 << 10

// Unmarshal implements encoding.CodecV2.
func (c appendCodec) Unmarshal(data mem.BufferSlice, v any) error {
	req, ok := v.(*millracev1.AppendRequest)
	if !ok || data.Len() < largeAppend {
		return c.CodecV2.Unmarshal(data, v)
	}
	pieces := make([][]byte, len(data))
	for i, b := range data {
		pieces[i] = b.ReadOnlyData()
	}
	return unmarshalAppend(c.buffers.Join(pieces), req)
}

// Field numbers of millrace.v1.AppendRequest and Batch.
const (
	fieldRecords = 4
	fieldBatch   = 5
	fieldPayload = 8
)

// unmarshalAppend is like proto.Unmarshal, but the request's records and payload alias b. The payload has the rest of b's capacity. The records
// stay encoded, as the unknown fields of req.Records, and package ingest validates them.
func unmarshalAppend(b []byte, req *millracev1.AppendRequest) error {
	var rest, payload, records []byte // rest is a few hundred bytes
	for at := b; len(at) > 0; {
		n := fieldSize(at)
		if n < 0 {
			return proto.Unmarshal(b, req) // returns the proper error
		}
		field := at[:n]
		at = at[n:]
		num, typ, tag := protowire.ConsumeTag(field)
		if num == fieldRecords && typ == protowire.BytesType {
			if records != nil { // the occurrences must be merged
				return proto.Unmarshal(b, req)
			}
			records, _ = protowire.ConsumeBytes(field[tag:])
			continue
		}
		if num != fieldBatch || typ != protowire.BytesType {
			rest = append(rest, field...)
			continue
		}
		batch, _ := protowire.ConsumeBytes(field[tag:])
		var head []byte
		for len(batch) > 0 {
			n := fieldSize(batch)
			if n < 0 {
				return proto.Unmarshal(b, req)
			}
			if num, typ, tag := protowire.ConsumeTag(batch); num == fieldPayload && typ == protowire.BytesType {
				payload, _ = protowire.ConsumeBytes(batch[tag:])
			} else {
				head = append(head, batch[:n]...)
			}
			batch = batch[n:]
		}
		rest = protowire.AppendBytes(protowire.AppendTag(rest, fieldBatch, protowire.BytesType), head)
	}
	if err := proto.Unmarshal(rest, req); err != nil {
		return err
	}
	if payload != nil {
		req.Batch.Payload = payload
	}
	if records != nil {
		req.Records = &millracev1.Records{}
		req.Records.ProtoReflect().SetUnknown(records)
	}
	return nil
}

// fieldSize returns the size of the first field in b, including its tag, or a negative number if b is malformed.
func fieldSize(b []byte) int {
	_, _, n := protowire.ConsumeField(b)
	return n
}
