package recordbatch

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/fault"
)

var codecs = []Codec{None, Gzip, Snappy, LZ4, Zstd}

// franz returns a batch with its frame as franz-go makes it, with records key-0, value-0 and so on.
func franz(t testing.TB, codec Codec, n int) []byte {
	t.Helper()
	var records []byte
	for i := range n {
		r := kmsg.Record{
			TimestampDelta64: int64(i), OffsetDelta: int32(i), Key: fmt.Appendf(nil, "key-%d", i), Value: fmt.Appendf(nil, "value-%d", i),
			Headers: []kmsg.Header{{Key: "h", Value: []byte("x")}, {Key: "null"}},
		}
		r.Length = int32(len(r.AppendTo(nil)) - 1)
		if whole := r.AppendTo(nil); int(r.Length) >= 64 { // its length takes two bytes
			r.Length = int32(len(whole) - 2)
		}
		records = r.AppendTo(records)
	}
	if codec != None {
		c, err := kgo.DefaultCompressor([]kgo.CompressionCodec{{}, kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()}[codec])
		if err != nil {
			t.Fatal(err)
		}
		packed, used := c.Compress(new(bytes.Buffer), records)
		if Codec(used) != codec {
			t.Fatalf("franz-go compressed with %d, not %s", used, codec)
		}
		records = packed
	}
	b := kmsg.RecordBatch{
		Magic: 2, Attributes: int16(codec), LastOffsetDelta: int32(n - 1), FirstTimestamp: 1000, MaxTimestamp: 1000 + int64(n-1),
		ProducerID: 7, ProducerEpoch: 1, FirstSequence: 3, NumRecords: int32(n), Records: records,
	}
	b.Length = int32(len(b.AppendTo(nil)) - 12)
	out := b.AppendTo(nil)
	binary.BigEndian.PutUint32(out[crcInFrame:], Checksum(out[FrameLen:]))
	return out
}

// text shows a batch's records.
func text(t testing.TB, body []byte) string {
	t.Helper()
	it, err := Open(body, nil)
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	for it.Next() {
		fmt.Fprintf(&out, "%d %d %q %q", it.OffsetDelta, it.Timestamp, it.Key, it.Value)
		for name, value := range it.Headers.All() {
			fmt.Fprintf(&out, " %s=%q(%t)", name, value, value == nil)
		}
		out.WriteByte('\n')
	}
	if it.Err() != nil {
		t.Fatal(it.Err())
	}
	return out.String()
}

// TestFranz reads what franz-go wrote, and has franz-go read what is written here.
func TestFranz(t *testing.T) {
	for _, codec := range codecs {
		sent := franz(t, codec, 300)
		body, crc, rest, err := Unframe(append(slices.Clone(sent), "more"...))
		if err != nil || string(rest) != "more" {
			t.Fatalf("%s: %v, rest %q", codec, err, rest)
		}
		h, err := Check(body, true, 1<<20)
		want := Head{Attributes: int16(codec), LastOffsetDelta: 299, BaseTimestamp: 1000, MaxTimestamp: 1299, ProducerID: 7, ProducerEpoch: 1, BaseSequence: 3, Count: 300, Unpacked: 10152}
		if err != nil || h != want {
			t.Fatalf("%s: %+v, %v", codec, h, err)
		}
		got := text(t, body)
		const first = `0 1000 "key-0" "value-0" h="x"(false) null=""(true)` + "\n"
		if !strings.HasPrefix(got, first) || strings.Count(got, "\n") != 300 || !strings.Contains(got, `299 1299 "key-299" "value-299"`) {
			t.Fatalf("%s:\n%s", codec, got)
		}
		if framed := append(Frame(nil, 0, 0, crc, len(body)), body...); !bytes.Equal(framed, sent) {
			t.Errorf("%s: another frame:\n%x\n%x", codec, framed[:FrameLen], sent[:FrameLen])
		}

		// The same records, built here.
		var b Builder
		b.Reset(h)
		it, _ := Open(body, nil)
		for it.Next() {
			b.Add(&it.Record)
		}
		built, err := b.Body()
		if err != nil {
			t.Fatal(err)
		}
		if codec == None && !bytes.Equal(built, body) {
			t.Error("the records are encoded in another way")
		}
		fetched := kmsg.FetchResponseTopicPartition{RecordBatches: append(Frame(nil, 50, 2, Checksum(built), len(built)), built...), HighWatermark: 350}
		opts := kgo.ProcessFetchPartitionOpts{Offset: 50, Topic: "t"}
		p, next := kgo.ProcessFetchPartition(opts, &fetched, kgo.DefaultDecompressor(), nil)
		if p.Err != nil || next != 350 || len(p.Records) != 300 || string(p.Records[299].Value) != "value-299" || p.Records[299].Timestamp.UnixMilli() != 1299 {
			t.Errorf("%s: franz-go reads %d records up to %d: %v", codec, len(p.Records), next, p.Err)
		}
	}
}

// TestJavaSnappy reads the framed form that Java's producers send: blocks of at most 32 KiB behind a header.
func TestJavaSnappy(t *testing.T) {
	plain, _, _, err := Unframe(franz(t, None, 3000))
	if err != nil {
		t.Fatal(err)
	}
	body := append(slices.Clone(plain[:HeadLen]), "\x82SNAPPY\x00\x00\x00\x00\x01\x00\x00\x00\x01"...)
	body[1] |= byte(Snappy)
	for block := range slices.Chunk(plain[HeadLen:], 32<<10) {
		packed, err := Snappy.pack(nil, block)
		if err != nil {
			t.Fatal(err)
		}
		body = append(binary.BigEndian.AppendUint32(body, uint32(len(packed))), packed...)
	}
	if _, err := Check(body, true, 1<<20); err != nil || text(t, body) != text(t, plain) {
		t.Errorf("other records, or %v", err)
	}
	for _, cut := range []int{1, 3, 5000} {
		if _, err := Check(body[:len(body)-cut], false, 1<<20); fault.ReasonOf(err) != ReasonInvalidRecord {
			t.Errorf("cut by %d: %v", cut, err)
		}
	}
}

// TestKnownBytes: a batch as Kafka's documentation of the format lays it out, byte by byte.
func TestKnownBytes(t *testing.T) {
	var b Builder
	b.Reset(Plain(None))
	r := Record{Timestamp: 0x0102030405, Key: []byte("k"), Value: []byte("vv")}
	r.Headers.Add("h", []byte("1"))
	b.Add(&r)
	b.Add(&Record{OffsetDelta: 1, Timestamp: 0x0102030403})
	body, err := b.Body()
	const want = "0000" + "00000001" + "0000000102030405" + "0000000102030405" + "ffffffffffffffff" + "ffff" + "ffffffff" + "00000002" +
		"1a" + "00" + "00" + "00" + "026b" + "047676" + "02" + "0268" + "0231" + // length 13
		"0c" + "00" + "03" + "02" + "01" + "01" + "00" // a timestamp 2 ms earlier, null key, null value
	if got := hex.EncodeToString(body); err != nil || got != want {
		t.Errorf("error %v\n%s, wanted\n%s", err, got, want)
	}
	marker := Marker(9, 2, true, 5, 0x10)
	const wantMarker = "0030" + "00000000" + "0000000000000010" + "0000000000000010" + "0000000000000009" + "0002" + "ffffffff" + "00000001" +
		"20" + "00" + "00" + "00" + "0800000001" + "0c000000000005" + "00"
	if got := hex.EncodeToString(marker); got != wantMarker {
		t.Errorf("marker %s, wanted\n%s", got, wantMarker)
	}
	if commit, epoch, err := ParseMarker(marker); !commit || epoch != 5 || err != nil {
		t.Errorf("commit %t, epoch %d, error %v", commit, epoch, err)
	}
	if commit, _, err := ParseMarker(Marker(9, 2, false, 5, 1)); commit || err != nil {
		t.Errorf("an abort commits %t, error %v", commit, err)
	}
	if _, _, err := ParseMarker(body); err == nil {
		t.Error("records are taken for a marker")
	}
}

// edit returns a copy of b with other bytes at a place.
func edit(b []byte, at int, with string) []byte {
	out := slices.Clone(b)
	copy(out[at:], with)
	return out
}

func TestRefused(t *testing.T) {
	framed := franz(t, None, 3)
	plain := framed[FrameLen:]
	for _, c := range []struct {
		name, reason, text string
		frame              []byte
	}{
		{"too short", ReasonInvalidRecord, "frame is 21", framed[:20]},
		{"an old format", ReasonInvalidRecord, "format version 1", edit(framed, magicInFrame, "\x01")},
		{"a length beyond the end", ReasonInvalidRecord, "claims a body", edit(framed, lengthInFrame, "\x7f\xff\xff\xff")},
		{"a negative length", ReasonInvalidRecord, "claims a body", edit(framed, lengthInFrame, "\xff\xff\xff\xff")},
		{"a flipped bit", ReasonCorruptMessage, "corrupted in transit", edit(framed, len(framed)-1, "\x05")},
	} {
		if _, _, _, err := Unframe(c.frame); fault.ReasonOf(err) != c.reason || !strings.Contains(err.Error(), c.text) {
			t.Errorf("%s: %v", c.name, err)
		}
	}
	noKey := func() []byte {
		var b Builder
		b.Reset(Plain(None))
		b.Add(&Record{Value: []byte("v")})
		body, _ := b.Body()
		return body
	}()
	gzip := franz(t, Gzip, 300)[FrameLen:]
	for _, c := range []struct {
		name, reason, text string
		body               []byte
		limit              int
	}{
		{"no head", ReasonInvalidRecord, "shorter than its", plain[:39], 1000},
		{"a count that lies", ReasonInvalidRecord, "4 records in 3 offsets", edit(plain, 36, "\x00\x00\x00\x04"), 1000},
		{"fewer records than offsets", ReasonInvalidRecord, "2 records in 3 offsets", edit(plain, 36, "\x00\x00\x00\x02"), 1000},
		{"count and offsets that lie", ReasonInvalidRecord, "record 3 of 4 extends past the end", edit(edit(plain, 36, "\x00\x00\x00\x04"), 2, "\x00\x00\x00\x03"), 1000},
		{"records behind the last", ReasonInvalidRecord, "bytes follow its last record", edit(edit(plain, 36, "\x00\x00\x00\x02"), 2, "\x00\x00\x00\x01"), 1000},
		{"no record", ReasonInvalidRecord, "0 records in 1 offsets", append(edit(edit(plain, 36, "\x00\x00\x00\x00"), 2, "\x00\x00\x00\x00")[:HeadLen:HeadLen], 0), 1000},
		{"a control batch", ReasonInvalidRecord, "control batches", Marker(1, 1, true, 1, 1), 1000},
		{"a time of the log", ReasonInvalidRecord, "LogAppendTime", edit(plain, 1, "\x08"), 1000},
		{"a transaction of nobody", ReasonInvalidRecord, "no producer ID", edit(edit(plain, 1, "\x10"), 22, "\xff\xff\xff\xff\xff\xff\xff\xff"), 1000},
		{"an unknown compression", "UNSUPPORTED", "unknown compression 5", edit(plain, 1, "\x05"), 1000},
		{"no gzip", ReasonInvalidRecord, "cannot be decompressed (gzip)", edit(plain, 1, "\x01"), 1000},
		{"no lz4", ReasonInvalidRecord, "cannot be decompressed (lz4)", edit(plain, 1, "\x03"), 1000},
		{"no zstd", ReasonInvalidRecord, "cannot be decompressed (zstd)", edit(plain, 1, "\x04"), 1000},
		{"a cut gzip", ReasonInvalidRecord, "cannot be decompressed (gzip)", gzip[:len(gzip)-20], 1 << 20},
		{"too large", "TOO_LARGE", "exceeds the limit of 50 bytes", plain, 50},
		{"too large when unpacked", "TOO_LARGE", "exceeds the limit of 2000 bytes", gzip, 2000},
		{"no key", ReasonInvalidRecord, "record 0 of 1 has no key", noKey, 1000},
	} {
		if _, err := Check(c.body, true, c.limit); fault.ReasonOf(err) != c.reason || !strings.Contains(err.Error(), c.text) {
			t.Errorf("%s: %s, %v", c.name, fault.ReasonOf(err), err)
		}
	}
	if _, err := Check(noKey, false, 1000); err != nil {
		t.Error(err)
	}
}

// TestMaxTimestamp: the highest timestamp is the records', not what the batch claims.
func TestMaxTimestamp(t *testing.T) {
	body := franz(t, None, 3)[FrameLen:]
	SetMaxTimestamp(body, 5, false)
	if h, err := Check(body, false, 1000); err != nil || h.MaxTimestamp != 1002 {
		t.Errorf("%d, %v", h.MaxTimestamp, err)
	}
	SetMaxTimestamp(body, 77, true)
	it, err := Open(body, nil)
	if err != nil || !it.Next() || it.Timestamp != 77 {
		t.Errorf("with the log's own time a record has %d, %v", it.Timestamp, err)
	}
}

// TestZstdWindow: Java's producer with compression.zstd.level=22 writes frames that look back by up to 128 MiB.
func TestZstdWindow(t *testing.T) {
	records := franz(t, None, 3)[FrameLen:]
	var packed bytes.Buffer
	w, err := zstd.NewWriter(&packed, zstd.WithWindowSize(128<<20))
	if err != nil {
		t.Fatal(err)
	}
	for _, part := range [][]byte{records[HeadLen : HeadLen+9], records[HeadLen+9:]} { // at once the frame would say how much it holds, and need no window
		if _, err := w.Write(part); err != nil {
			t.Fatal(err)
		}
		if err := w.Flush(); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	var head zstd.Header
	if err := head.Decode(packed.Bytes()); err != nil || head.WindowSize != 128<<20 {
		t.Fatalf("the frame has a window of %d: %v", head.WindowSize, err)
	}
	body := append(bytes.Clone(records[:HeadLen]), packed.Bytes()...)
	body[1] |= byte(Zstd)
	before := bytes.Clone(body)
	if got, want := text(t, body), text(t, records); got != want || !bytes.Equal(body, before) {
		t.Errorf("%q, want %q; the body stays as it is: %t", got, want, bytes.Equal(body, before))
	}
}

// TestBombs: what little data claims to hold isn't believed, and never more than the limit is unpacked.
func TestBombs(t *testing.T) {
	huge := make([]byte, MaxUnpackedBytes+1)
	for _, codec := range codecs[1:] {
		packed, err := codec.pack(Head{Attributes: int16(codec), Count: 1}.append(nil), huge)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := Open(packed, nil); fault.KindOf(err) != fault.TooLarge {
			t.Errorf("%s: %v", codec, err)
		}
		var buf []byte
		if _, err := open(packed, &buf, 1000); fault.KindOf(err) != fault.TooLarge || cap(buf) > 4<<20 {
			t.Errorf("%s within 1000 bytes: %v, %d bytes taken", codec, err, cap(buf))
		}
	}
	for name, body := range map[string]string{
		"snappy": "\x00\x02" + strings.Repeat("\x00", HeadLen-3) + "\x01" + "\xff\xff\xff\x1f" + "\x00a",                            // 64 MiB in 2 bytes
		"zstd":   "\x00\x04" + strings.Repeat("\x00", HeadLen-3) + "\x01" + "\x28\xb5\x2f\xfd\xa0\xff\xff\xff\x03" + "\x01\x00\x00", // the same
	} {
		var buf []byte
		if _, err := Open([]byte(body), &buf); fault.KindOf(err) != fault.Corrupted || cap(buf) > 1<<20 {
			t.Errorf("%s: %v, %d bytes taken", name, err, cap(buf))
		}
	}
}

// TestCompacted: a batch of which records were taken keeps its offsets, an emptied one too.
func TestCompacted(t *testing.T) {
	body := franz(t, LZ4, 10)[FrameLen:]
	it, err := Open(body, nil)
	if err != nil {
		t.Fatal(err)
	}
	var b Builder
	b.Reset(it.Head())
	for it.Next() {
		if it.OffsetDelta == 3 || it.OffsetDelta == 6 {
			b.Add(&it.Record)
		}
	}
	left, err := b.Body()
	if err != nil {
		t.Fatal(err)
	}
	if got := text(t, left); !strings.HasPrefix(got, `3 1003 "key-3"`) || !strings.Contains(got, `6 1006 "key-6"`) || strings.Count(got, "\n") != 2 {
		t.Errorf("left:\n%s", got)
	}
	if h, err := ParseHead(left); err != nil || h.LastOffsetDelta != 9 || h.Count != 2 || h.ProducerID != 7 || h.Codec() != LZ4 {
		t.Errorf("%+v, %v", h, err)
	}
	b.Reset(it.Head())
	empty, err := b.Body()
	if h, herr := ParseHead(empty); err != nil || herr != nil || h.LastOffsetDelta != 9 || h.Count != 0 || h.MaxTimestamp != 1009 || text(t, empty) != "" {
		t.Errorf("%+v, %v, %v", h, err, herr)
	}
}

// FuzzCheck: whatever comes, nothing panics; and what Check lets through is read to its end by all who read it later.
func FuzzCheck(f *testing.F) {
	for _, codec := range codecs {
		f.Add(franz(f, codec, 3)[FrameLen:])
	}
	f.Add(Marker(1, 2, true, 3, 4))
	f.Fuzz(func(t *testing.T, body []byte) {
		h, err := Check(body, false, 1<<20)
		it, oerr := Open(body, nil)
		n := 0
		if oerr == nil {
			for it.Next() {
				for range it.Headers.All() {
				}
				n++
			}
			oerr = it.Err()
		}
		if err == nil && (oerr != nil || n != int(h.Count)) {
			t.Fatalf("passed with %d records, read with %d: %v", h.Count, n, oerr)
		}
	})
}

// TestSkim: what Check passes over quickly is what Next finds: records of all sizes, with and without keys and headers, and damaged in any byte.
func TestSkim(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	for range 300 {
		var build Builder
		build.Reset(Plain(None))
		for i := range int32(1 + r.IntN(200)) {
			rec := Record{OffsetDelta: i, Timestamp: r.Int64N(1 << (1 + r.IntN(40))), Value: make([]byte, r.IntN(1<<r.IntN(10)))}
			if r.IntN(3) == 0 {
				rec.Key = make([]byte, r.IntN(100))
			}
			if r.IntN(20) == 0 {
				rec.Headers.Add("h", nil)
			}
			if r.IntN(20) == 0 {
				rec.Value = nil
			}
			build.Add(&rec)
		}
		body, err := build.Body()
		if err != nil {
			t.Fatal(err)
		}
		for range 20 {
			want, valid := int64(noTimestamp), true
			it, err := Open(body, nil)
			for slow := it; err == nil && it.Next(); {
				if !slow.nextAny() || !reflect.DeepEqual(slow.Record, it.Record) {
					t.Fatalf("Next: %+v; without its fast path: %+v, %v", it.Record, slow.Record, slow.Err())
				}
				want = max(want, it.Timestamp)
			}
			valid = err == nil && it.Err() == nil
			h, err := Check(body, false, 1<<20)
			if valid != (err == nil) || valid && h.MaxTimestamp != want {
				t.Fatalf("Check: %v, %d; Next: %v, %d", err, h.MaxTimestamp, it.Err(), want)
			}
			body[HeadLen+r.IntN(len(body)-HeadLen)] ^= 1 << r.IntN(8)
		}
	}
}

func BenchmarkCheck(b *testing.B) {
	const n = 1000
	r := rand.New(rand.NewPCG(1, 2))
	for _, codec := range codecs {
		var build Builder
		build.Reset(Plain(codec))
		value := make([]byte, 100)
		for i := range n {
			for k := range value { // letters, as Kafka's ProducerPerformance sends them
				value[k] = 'A' + byte(r.IntN(26))
			}
			build.Add(&Record{OffsetDelta: int32(i), Timestamp: int64(i), Value: value})
		}
		body, err := build.Body()
		if err != nil {
			b.Fatal(err)
		}
		b.Run(codec.String(), func(b *testing.B) {
			b.SetBytes(int64(build.Bytes()))
			b.ReportAllocs()
			for b.Loop() {
				if _, err := Check(body, false, 1<<20); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(b.Elapsed().Seconds()*1e9/float64(n)/float64(b.N), "ns/record")
		})
	}
}
