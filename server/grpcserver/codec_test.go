package grpcserver

import (
	"bytes"
	"cmp"
	"testing"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// FuzzAppendCodec compares the codec with protobuf's: for any input, both fail or both return the same known fields. The codec
// leaves the records encoded, so its result is decoded once more.
func FuzzAppendCodec(f *testing.F) {
	schema := uint32(3)
	for _, m := range []*millracev1.AppendRequest{
		{},
		{RequestId: 7, Stream: "s", Batch: &millracev1.Batch{}},
		{RequestId: 7, Stream: "s", SeenTick: 9, ChangedKeys: []uint64{1, 2}, Batch: &millracev1.Batch{
			Partition: 3, Count: 2, Crc32C: 5, Payload: bytes.Repeat([]byte("x"), 5000), Schema: &schema}},
		{Stream: "s", Records: &millracev1.Records{Records: []*millracev1.Record{{Key: []byte("k"), Value: []byte("v")}, {Key: []byte{}}, {}}}},
	} {
		b, err := proto.Marshal(m)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
		f.Add(append(b, b...)) // messages that follow each other are merged
		f.Add(b[:len(b)*2/3])
		f.Add(protowire.AppendVarint(protowire.AppendTag(b, fieldBatch, protowire.VarintType), 1))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		want, got := &millracev1.AppendRequest{}, &millracev1.AppendRequest{}
		known := proto.UnmarshalOptions{DiscardUnknown: true}
		werr, gerr := known.Unmarshal(b, want), unmarshalAppend(bytes.Clone(b), got)
		if again, err := proto.Marshal(got); gerr == nil {
			gerr = cmp.Or(err, known.Unmarshal(again, got))
		}
		if (werr == nil) != (gerr == nil) || werr == nil && !proto.Equal(want, got) {
			t.Errorf("%v, %v\nfor       %v, %v", got, gerr, want, werr)
		}
	})
}

// TestAppendCodecPieces decodes a message that spans several buffers, as gRPC delivers it.
func TestAppendCodecPieces(t *testing.T) {
	want := &millracev1.AppendRequest{Stream: "s", Batch: &millracev1.Batch{Count: 1, Payload: bytes.Repeat([]byte("payload "), 3000)}}
	b, err := proto.Marshal(want)
	if err != nil {
		t.Fatal(err)
	}
	got := &millracev1.AppendRequest{}
	pieces := mem.BufferSlice{mem.SliceBuffer(b[:1000]), mem.SliceBuffer(b[1000:9000]), mem.SliceBuffer(b[9000:])}
	if err := newAppendCodec(nil).Unmarshal(pieces, got); err != nil || !proto.Equal(want, got) {
		t.Errorf("%v, %v", got, err)
	}
}
