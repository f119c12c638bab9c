package logformat

import (
	"bytes"
	"path/filepath"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record/formats"
)

func sampleHeader() Header {
	return Header{
		Partition: 3, Stream: 9, Base: 100, Count: 7, Tick: 1_700_000_000_000_000, TimeMicros: 1_700_000_000_000_001, Term: Term{4, 2},
		LSN: 55, Producer: 77, Sequence: 12, StreamBytes: 4096, TotalBytes: 9000, Compression: 1, Uncompressed: 900, PayloadLen: 5, PayloadCRC: 1,
	}
}

// FuzzHeader: what decodes encodes to the same bytes, and nothing else makes it panic.
func FuzzHeader(f *testing.F) {
	h := sampleHeader()
	buf := make([]byte, HeaderLen)
	h.Encode(buf)
	f.Add(bytes.Clone(buf))
	h.Kafka, h.Compression, h.Uncompressed, h.ProducerEpoch, h.Flags = true, 0, 0, 3, FlagTransactional|FlagBegins
	h.Encode(buf)
	f.Add(buf)
	f.Fuzz(func(t *testing.T, data []byte) {
		var h Header
		if h.Decode(data) != nil {
			return
		}
		out := make([]byte, HeaderLen)
		h.Encode(out)
		var again Header
		if err := again.Decode(out); err != nil || again != h {
			t.Fatalf("%+v, then %+v, %v", h, again, err)
		}
	})
}

// FuzzStored: the other values on disk.
func FuzzStored(f *testing.F) {
	rec := ProducerRecord{}
	rec.push(1, ProducerResult{5, 6, 7, 8})
	f.Add(rec.Append(nil))
	rec = ProducerRecord{}
	rec.Note(&Header{Kafka: true, LSN: 5, Count: 2, Flags: FlagTransactional | FlagBegins})
	f.Add(rec.Append(nil))
	ended := EndedTransaction{7, 8, 9, true}
	f.Add(ended.Append(nil))
	state := HardState{Term: Term{3, 1}, Base: 4, First: 5, Members: []ids.NodeID{"a", "b"}, Joining: []ids.NodeID{"c"}}
	f.Add(state.Append(nil))
	state.Held, state.Forced = true, 7
	f.Add(state.Append(nil))
	fact := StreamState{1, 2, 3, 4, 5, 6}
	f.Add(fact.Append(nil))
	f.Add(AppendTerms(nil, []TermStart{{Term{3, 1}, 4}, {Term{3, 2}, 9}}))
	f.Fuzz(func(t *testing.T, data []byte) {
		var rec ProducerRecord
		if rec.Decode(data) == nil && !bytes.Equal(rec.Append(nil), data) {
			t.Fatalf("producer %+v", rec)
		}
		var ended EndedTransaction
		if ended.Decode(data) == nil && !bytes.Equal(ended.Append(nil), data) {
			t.Fatalf("transaction %+v", ended)
		}
		var state HardState
		if state.Decode(data) == nil && !bytes.Equal(state.Append(nil), data) {
			t.Fatalf("state %+v", state)
		}
		var fact StreamState
		if fact.Decode(data) == nil && !bytes.Equal(fact.Append(nil), data) {
			t.Fatalf("fact %+v", fact)
		}
		if terms, err := DecodeTerms(3, data); err == nil && !bytes.Equal(AppendTerms(nil, terms), data) {
			t.Fatalf("terms %v", terms)
		}
	})
}

func FuzzSegment(f *testing.F) {
	h := Header{Stream: 1, Count: 1, LSN: 1, PayloadLen: 1, PayloadCRC: 0xa93c5f93}
	stored := append(make([]byte, HeaderLen), 'x')
	h.Encode(stored)
	w := NewSegmentWriter(0)
	if err := w.Add(&h, stored); err != nil {
		f.Fatal(err)
	}
	d, err := w.Finish()
	if err != nil {
		f.Fatal(err)
	}
	d.Name = SegmentName{"c", 0, 1, 0, 1, Term{1, 2}, "ABCDEFGH"}.String()
	entry, _ := proto.Marshal(d)
	f.Add(entry, w.Object[len(segmentMagic):][:d.Blocks[0].Size])
	f.Fuzz(func(t *testing.T, entry, stored []byte) {
		g, err := DecodeSegment(&h, entry)
		if err != nil {
			return
		}
		if n, ok := ParseSegmentName(g.Name); ok && (!filepath.IsLocal(g.Name) || n.String() != g.Name) {
			t.Fatalf("accepted the name %q", g.Name)
		}
		g.Blocks[0].Crc32C = formats.Checksum(stored)
		if b, err := DecodeBlock(g.Blocks[0], stored); err == nil {
			if last, _ := b.Batch(len(b.starts) - 1); last != g.Last[0] {
				t.Fatalf("the block ends with %+v, its description with %+v", last, g.Last[0])
			}
		}
	})
}
