package sealing

import (
	"bytes"
	"encoding/binary"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/avro"

	"github.com/millrace/millrace/dataflow/columnscan"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
)

var update = flag.Bool("update", false, "write testdata/layout1.file if it is missing")

// Stored files depend on every line of this table.
func TestSpellingsNeverChange(t *testing.T) {
	text := func(s string) record.Value { return record.Value{Type: record.Text, Bytes: []byte(s)} }
	number := func(n int64) record.Value { return record.Value{Type: record.BigInt, Int: n} }
	double := func(f float64) record.Value { return record.Value{Type: record.Double, Float: f} }
	at := number(time.Date(2025, 3, 1, 23, 4, 5, 120_000_000, time.UTC).UnixMicro())
	awkward, document := text("a\"\\/<é😀\n\x01 b"), text(`{"a b": ["\\", "é\"/ <", 1]}`)
	for _, c := range []struct {
		value           record.Value
		method, options int
		want            string
	}{
		{awkward, 0, 0, "a\"\\/<é😀\n\x01 b"},
		{awkward, 1, 0, `a\"\\/<é😀\n\u0001 b`},
		{awkward, 1, 7, `a\"\\\/\u003c\u00e9\ud83d\ude00\n\u0001 b`},
		{document, 0, 1, `{"a b": ["\\", "\u00e9\"/ <", 1]}`},
		{document, 2, 2, `{"a b":["\\","é\"/ \u003c",1]}`},
		{text("abc"), 0, 8, "\x03abc"},
		{text(`"abc"`), 3, 16, "\x06abc"},
		{text(`a"b`), 4, 0, `a""b`},
		{text("0123456789abcdeZ"), 5, 0, "30313233-3435-3637-3839-61626364655a"},
		{text("\xff\xfe"), 6, 0, "//4="},
		{text(string(record.AppendNetwork(nil, netip.MustParsePrefix("10.1.2.3/32")))), 7, 0, "10.1.2.3"},
		{text(string(record.AppendNetwork(nil, netip.MustParsePrefix("2001:db8::1/64")))), 7, 0, "2001:db8::1"},
		{number(-12), 8, 0, "-12"},
		{at, 8, 1, "1740870245120"},
		{at, 8, 2, "1740870245"},
		{at, 8, 3, "1740870245120000000"},
		{number(300), 9, 0, "\xac\x02"},
		{number(-2), 10, 0, "\x03"},
		{number(-2), 11, 0, "\xfe\xff\xff\xff"},
		{number(258), 12, 0, "\x02\x01\x00\x00\x00\x00\x00\x00"},
		{number(-1), 13, 0, "1969-12-31"},
		{at, 14, 15, "2025-03-01T23:04:05.12"},
		{at, 14, 16 | 6 | 90<<5, "2025-03-02 00:34:05.120000"},
		{at, 14, 0 | (1<<16-60)<<5, "2025-03-01T22:04:05"},
		{at, 15, 3, "1740870245.120"},
		{number(1_000_001), 16, 0, "\x05\x08\x01\x10\xe8\x07"},
		{double(0.3), 17, 0, "0.3"},
		{double(1e21), 17, 0, "1000000000000000000000"},
		{double(-3), 18, 0, "-3.0"},
		{double(2.5), 19, 3, "2.500"},
		{double(float64(float32(0.1))), 20, 0, "0.1"},
		{double(1), 21, 0, "\x00\x00\x00\x00\x00\x00\xf0\x3f"},
		{double(1), 22, 0, "\x00\x00\x80\x3f"},
		{double(math.NaN()), 22, 0, ""},
		{record.Value{Type: record.Boolean}, 23, 0, "false"},
		{record.Value{Type: record.Boolean, Int: 1}, 24, 0, "\x01"},
	} {
		column := record.NewColumn(c.value.Type, 1)
		column.AppendValue(c.value)
		if got := (spelling{byte(c.method), uint32(c.options)}).append(nil, &column, 0); string(got) != c.want {
			t.Errorf("method %d with options %d gives %q, want %q", c.method, c.options, got, c.want)
		}
	}
}

func stream(format, columns string) *streamv1.Stream {
	s := &streamv1.Stream{Name: "s", Format: format, Reading: record.NewestReading()}
	for c := range strings.SplitSeq(columns, ", ") {
		name, typeName, _ := strings.Cut(c, " ")
		s.Columns = append(s.Columns, &millracev1.Column{Name: name, Type: typeName})
	}
	return s
}

// batchesOf puts records into batches of 100. Only Kafka batches keep headers and timestamps.
func batchesOf(t testing.TB, records []recordbatch.Record, kafka func(batch int) bool) (batches []Batch) {
	base := ids.Offset(1000)
	for part := range slices.Chunk(records, 100) {
		var native formats.BatchBuilder
		var b recordbatch.Builder
		b.Reset(recordbatch.Plain(recordbatch.None))
		for i, r := range part {
			r.OffsetDelta = int32(i)
			b.Add(&r)
			native.Add(r.Key, r.Key != nil, r.Value)
		}
		batch := Batch{Base: base, Kafka: kafka(len(batches)), Raw: native.Payload()}
		if body, err := b.Body(); err != nil {
			t.Fatal(err)
		} else if batch.Kafka {
			batch.Raw = body
		}
		batches, base = append(batches, batch), base+ids.Offset(len(part))
	}
	return batches
}

// seal returns the column file of batches without and with their records, and checks that they are rebuilt from it.
func seal(t testing.TB, def *streamv1.Stream, batches []Batch) (rows, packed []byte) {
	t.Helper()
	rows, packed = sealWith(t, columnscan.NewBuilder(def, columnscan.Limits{Rows: 1 << 20, Bytes: 8 << 20}, nil, func() {}), def.Format, batches)
	expectRebuilt(t, packed, batches)
	return rows, packed
}

func sealWith(t testing.TB, b *columnscan.Builder, format string, batches []Batch) (rows, packed []byte) {
	t.Helper()
	b.Begin(batches[0].Base)
	for _, batch := range batches {
		meta := formats.Meta{BaseOffset: batch.Base, Kafka: batch.Kafka, Tick: 1 << 51, TimeMicros: 1 << 51}
		if _, err := b.Add(&columnscan.Batch{Meta: meta, Visible: batch.Base, Count: 100, Raw: func() ([]byte, error) { return batch.Raw, nil }}); err != nil {
			t.Fatal(err)
		}
	}
	rows, _, err := b.Finish(batches[len(batches)-1].Base+100, false)
	if err != nil {
		t.Fatal(err)
	}
	packed, identical, err := Pack(rows, format, b.Layouts(), batches, func() {})
	if err != nil || slices.Contains(identical, false) {
		t.Fatalf("identical: %v: %v", identical, err)
	}
	return rows, packed
}

func expectRebuilt(t testing.TB, file []byte, batches []Batch) {
	t.Helper()
	var r *Rebuilt
	for _, b := range batches {
		if r.Payload(b.Base, formats.Checksum(b.Raw)) == nil {
			var err error
			if r, err = Rebuild(bytes.NewReader(file), int64(len(file)), b.Base, math.MaxInt64, 70_000); err != nil {
				t.Fatal(err)
			}
		}
		if got := r.Payload(b.Base, formats.Checksum(b.Raw)); !bytes.Equal(got, b.Raw) {
			t.Fatalf("the batch at offset %d is rebuilt as %.200q, want %.200q", b.Base, got, b.Raw)
		}
	}
}

func choose[T any](rng *rand.Rand, choices ...T) T { return choices[rng.IntN(len(choices))] }

// sample is the kind of records that one producer writes.
type sample struct {
	name  string
	def   *streamv1.Stream
	value func(rng *rand.Rand, at time.Time) []byte
}

func samples() []sample {
	const columns = "ts timestamptz, name text, n bigint, x double precision, ok boolean"
	const avroSchema = `{"type":"record","name":"R","fields":[{"name":"ts","type":{"type":"long","logicalType":"timestamp-millis"}},
		{"name":"name","type":["null","string"]},{"name":"n","type":"long"},{"name":"x","type":"double"},{"name":"ok","type":"boolean"}]}`
	inAvro, writer := stream(formats.Avro, columns), avro.MustParse(avroSchema)
	inAvro.Avro = &millracev1.Avro{Full: true, Schemas: []*millracev1.AvroSchema{{Id: 1, Text: avroSchema}}}
	x := func(rng *rand.Rand) float64 { return float64(rng.IntN(1000)) / 20 }
	return []sample{
		{"compact JSON", stream(formats.JSON, columns+", id uuid, ip inet, price numeric, day date"), func(rng *rand.Rand, at time.Time) []byte {
			return fmt.Appendf(nil, `{"n":%d,"ts":%q,"name":"%s%x","x":%g,"ok":%v,"id":"%08x-0000-4000-8000-%012x","ip":"10.0.%d.7","price":%.2f,"day":%q}`, rng.IntN(300),
				at.Format(time.RFC3339Nano), choose(rng, "", `say \"`, `\u003cb\u003e`), rng.Uint32(), x(rng), rng.IntN(2) == 0, rng.Uint32(), rng.Uint32(), rng.IntN(256), x(rng),
				at.AddDate(0, 0, rng.IntN(900)).Format(time.DateOnly))
		}},
		{"spaced JSON with a zone and optional members", stream(formats.JSON, columns), func(rng *rand.Rand, at time.Time) []byte {
			return fmt.Appendf(nil, `{"ts": %q, "name": "caf\u00e9 %x", "n": %d, "x": %d.0%s}`, at.In(time.FixedZone("", -330*60)).Format("2006-01-02 15:04:05.000000-07:00"),
				rng.Uint32(), rng.Uint32(), rng.IntN(500), choose(rng, "", `, "ok": true`))
		}},
		{"JSON with attributes", stream(formats.JSON, "ts timestamptz, attrs jsonb"), func(rng *rand.Rand, at time.Time) []byte {
			return fmt.Appendf(nil, `{"ts":%q,"attrs":{"trace_id":"%x","pod":"p%d","http":{"code":%d,"tags":[1,2]}}}`, at.Format("2006-01-02T15:04:05.000Z"), rng.Uint64(), rng.IntN(99), rng.IntN(600))
		}},
		{"CSV", stream(formats.CSV, columns), func(rng *rand.Rand, at time.Time) []byte {
			return fmt.Appendf(nil, `%s,"a ""%x""",%d,%.3f,%v`, at.Format(time.RFC3339Nano), rng.Uint32(), rng.Uint32(), x(rng), rng.IntN(2) == 0)
		}},
		{"Avro", inAvro, func(rng *rand.Rand, at time.Time) []byte {
			value, err := writer.Encode(map[string]any{"ts": at, "name": choose[any](rng, nil, fmt.Sprint(rng.Uint32())), "n": rng.Int64N(9000), "x": x(rng), "ok": rng.IntN(2) == 0})
			if err != nil {
				panic(err)
			}
			return append(binary.BigEndian.AppendUint32([]byte{0}, 1), value...)
		}},
	}
}

func (s sample) records(rng *rand.Rand, n int) []recordbatch.Record {
	records, at := make([]recordbatch.Record, n), time.Date(2025, 3, 1, 0, 0, 0, 0, time.UTC)
	for i := range records {
		at = at.Add(time.Duration(rng.IntN(500)) * time.Millisecond)
		records[i] = recordbatch.Record{Timestamp: at.UnixMilli(), Key: fmt.Append(nil, "user-", rng.Uint32()), Value: s.value(rng, at)}
		records[i].Headers.Add("traceparent", fmt.Appendf(nil, "%x", rng.Uint64()))
	}
	return records
}

func alternately(batch int) bool { return batch%2 == 0 }

func TestRecordsTakeLittleBesideTheirRows(t *testing.T) {
	const n = 4000
	for _, s := range samples() {
		rows, packed := seal(t, s.def, batchesOf(t, s.records(rand.New(rand.NewPCG(1, 2)), n), alternately))
		if extra := float64(len(packed)-len(rows)) / n; extra > 1.5 || len(rows) < 10*n {
			t.Errorf("%s: a row takes %d bytes, and its record %.1f more", s.name, len(rows)/n, extra)
		}
	}
}

func mutate(rng *rand.Rand, b []byte) []byte {
	at := rng.IntN(len(b) + 1)
	switch rng.IntN(12) {
	case 0:
		return nil
	case 1:
		return b[:at]
	case 2:
		return slices.Insert(b, at, byte(rng.Uint32()))
	case 3:
		return slices.Insert(b, at, choose(rng, []byte(" "), []byte("0"), []byte(`"n":1,`), []byte("\x00"), b[:at])...)
	}
	return b
}

func TestAwkwardRecordsAreRebuilt(t *testing.T) {
	for seed := range uint64(10) {
		rng := rand.New(rand.NewPCG(seed, 3))
		for _, s := range samples() {
			records := s.records(rng, 600)
			for i := range records {
				r := &records[i]
				r.Key = choose(rng, r.Key, fmt.Append(nil, rng.IntN(20)), []byte("true")) // these may equal a column
				if r.Key, r.Value, r.Timestamp = mutate(rng, r.Key), mutate(rng, r.Value), choose(rng, r.Timestamp, r.Timestamp, -1, 0, math.MaxInt64); rng.IntN(9) == 0 {
					r.Headers.Add(choose(rng, "traceparent", "", "\xff"), mutate(rng, []byte("a\"b")))
				}
			}
			seal(t, s.def, batchesOf(t, records, alternately))
		}
	}
}

// A layout stands for a template until a record proves that wrong.
func TestTemplatesFromLayouts(t *testing.T) {
	def := stream(formats.JSON, "n bigint, s text, x double precision")
	for deviant, predicted := range map[string]bool{
		`{"n":7,"s":"","x":0.5}`: true, `{"n":7,"x":0.5}`: true, `{"s":"a","n":7,"x":0.5}`: true, `{"n":7,"s":"\u0061","x":0.5}`: true,
		`{"n":7,"s":null,"x":0.5}`: true, `{"n":7, "s":"a","x":0.5}`: true, `{"n":7,"s":"a","x":0.5,"u":1}`: true, `{"n":"7","s":"a","x":0.5}`: true,
		`not JSON`: true, `{"n":7,"s":"a","x":0.50}`: false, `{"n":7,"s":"a","x":5e-1}`: false,
	} {
		records := make([]recordbatch.Record, 2000)
		for i := range records {
			if records[i].Value = fmt.Appendf(nil, `{"n":%d,"s":"text %d","x":%d.25}`, i, i%7, i%100); i%500 == 499 {
				records[i].Value = []byte(deviant)
			}
		}
		batches, b := batchesOf(t, records, alternately), columnscan.NewBuilder(def, columnscan.Limits{Rows: 1 << 20, Bytes: 8 << 20}, nil, func() {})
		rows, packed := sealWith(t, b, def.Format, batches)
		expectRebuilt(t, packed, batches)

		p := packers.Get().(*packer)
		p.step = func() {}
		_, identical, err := p.pack(rows, def.Format, b.Layouts(), batches)
		if compared := p.matchers[valuePart].compared; err != nil || compared > len(records)/4 || slices.Contains(identical, false) == predicted {
			t.Errorf("%s: %d records were compared; identical: %v: %v", deviant, compared, identical, err)
		}
	}
}

func TestUnusualFramingIsNotSealed(t *testing.T) {
	s := samples()[0]
	batches := batchesOf(t, s.records(rand.New(rand.NewPCG(1, 2)), 300), alternately)
	rows, _ := seal(t, s.def, batches)
	batches[0].Raw[recordbatch.HeadLen+2] = 1        // the attributes of the first record
	batches[1].Raw = append(batches[1].Raw, 3<<3, 1) // an unknown field
	if _, identical, err := Pack(rows, s.def.Format, nil, batches, func() {}); err != nil || !slices.Equal(identical, []bool{false, false, true}) {
		t.Errorf("identical: %v: %v", identical, err)
	}
}

// A release must rebuild what any earlier one has sealed.
func TestStoredFile(t *testing.T) {
	const name = "testdata/layout1.file"
	s := samples()[0]
	batches := batchesOf(t, s.records(rand.New(rand.NewPCG(1, 2)), 120), alternately)
	file, err := os.ReadFile(name)
	if os.IsNotExist(err) && *update {
		_, file = seal(t, s.def, batches)
		err = os.WriteFile(name, file, 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
	expectRebuilt(t, file, batches)
	for at := range file {
		file[at] ^= 4
		if _, err := Check(file); fault.KindOf(err) != fault.Corrupted {
			t.Fatalf("damage at byte %d: %v", at, err)
		}
		file[at] ^= 4
	}
}

func FuzzPack(f *testing.F) {
	all := samples()
	for i, s := range all {
		f.Add(uint8(i), []byte("key"), s.records(rand.New(rand.NewPCG(1, 2)), 1)[0].Value)
	}
	f.Fuzz(func(t *testing.T, i uint8, key, value []byte) {
		s := all[int(i)%len(all)]
		records := append(s.records(rand.New(rand.NewPCG(1, 2)), 2), recordbatch.Record{Key: key, Value: value})
		batches := batchesOf(t, records, func(int) bool { return i < 128 })
		rows, _ := seal(t, s.def, batches)

		// The input also serves as a template and as a batch, neither of which may cause a panic.
		p := &packer{step: func() {}}
		if err := p.open(rows, s.def.Format); err != nil {
			t.Fatal(err)
		}
		var parsed program
		parsed.parse(value, p.sources, len(value)%2 == 0)
		parsed.expand(nil, 0, 1<<20, nil)
		batches[0].Raw = append(batches[0].Raw[:recordbatch.HeadLen], value...)
		if _, _, err := Pack(rows, s.def.Format, nil, batches, func() {}); err != nil {
			t.Fatal(err)
		}
	})
}

func TestDecimalsAgreeWithStrconv(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for i := range int64(200_000) {
		for _, v := range []int64{i - 10, i * 1000, 1e8 - i, rng.Int64N(2e8)} {
			if got := appendDecimal([]byte("x"), v); string(got) != "x"+strconv.FormatInt(v, 10) {
				t.Fatalf("%d is spelled %q", v, got)
			}
		}
	}
}

func TestColumnsAreSpelledAsSingleValues(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	times := record.NewColumn(record.Timestamp, 0)
	for v := int64(0); times.N < 20_000; times.AppendInt(v) {
		v = choose(rng, v+1, v+1000, v+rng.Int64N(50e6), v-rng.Int64N(1e6), v/1e6*1e6, v+70e6, v, choose(rng, int64(rng.Uint64()), 0, 1<<51))
	}
	for _, as := range append(slices.Clone(timeSpellings), spelling{isoTime, 0}, spelling{isoTime, 3 | 0xffc4<<zoneShift}) {
		ends := make([]int32, times.N)
		all, from := as.appendAll(nil, ends, &times, 0), int32(0)
		for i, end := range ends {
			if want := as.append(nil, &times, i); !bytes.Equal(all[from:end], want) {
				t.Fatalf("%v spells %d as %q in a column, and as %q alone", as, times.Ints[i], all[from:end], want)
			}
			from = end
		}
	}
}
