package formats

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/version"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
)

// columnSample is a column's type with the texts of some values. Not all of them fit the declaration.
type columnSample struct {
	typ, declared string
	texts         []string
}

func columnSamples() []columnSample {
	instants := []string{"2026-01-02 03:04:05", "1969-12-31 23:59:59.999999", "0001-01-01", "9999-12-31 23:59:59.999999", "10000-01-01", "0001-12-31 BC", "infinity"}
	doubles := []string{"0", "-0", "0.1", "1e23", "5e-324", "1e308", "NaN", "Infinity", "-Infinity"}
	integers := []string{"0", "-1", "40000", "9223372036854775807", "-9223372036854775808"}
	numerics := []string{"0", "1.50", "-1.005", "123456789012345678901234567890", "NaN", "Infinity"}
	texts := []string{"", "a  ", "null", `"\`, "größer €𝄞", "\x01\n\x7f", strings.Repeat("\x02", 300), strings.Repeat("long ", 4000)}
	deep := func(n int) string { return strings.Repeat("[", n) + strings.Repeat("]", n) }
	return []columnSample{
		{"boolean", "", []string{"t", "f"}},
		{"bigint", "", integers}, {"bigint", "smallint", integers},
		{"double precision", "", doubles}, {"double precision", "real", doubles},
		{"numeric", "", numerics}, {"numeric", "numeric(5,2)", numerics},
		{"text", "", texts}, {"text", "character varying(2)", texts}, {"text", "character(2)", texts},
		{"bytea", "", []string{"", `\x00ff5c22`}},
		{"timestamptz", "", instants}, {"timestamp", "", instants}, {"timestamp", "timestamp(2)", instants}, {"date", "", instants},
		{"time", "", []string{"00:00", "12:34:56.789", "24:00"}},
		{"interval", "", []string{"0", "-1 mon 2 days 03:00:00.5"}},
		{"uuid", "", []string{"a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"}},
		{"jsonb", "", []string{"null", "1.50", `"𝄞"`, `{"b":[null],"a":"\u0001"}`, record.JSONNull, deep(40)}},
		{"inet", "", []string{"10.0.0.1/8", "::1"}}, {"cidr", "", []string{"10.0.0.0/8"}}, {"macaddr", "", []string{"08:00:2b:01:02:03"}},
		{"geometry", "", []string{"POINT(1 2)", "LINESTRING(0 0,1 1)"}},
		{"bigint[]", "", []string{"{}", "{1,NULL}", "{{1},{2}}"}}, {"jsonb[]", "", []string{`{"null","[1]"}`, "{{1},{2}}"}},
		{"timestamptz[]", "", []string{"{2026-01-02}", "{infinity}"}},
		{"record", "struct<a bigint,b text>", []string{"(1,x)", "(,)"}},
	}
}

// value returns NULL, a sample, or random bits, including text that no statement should produce.
func (c *columnSample) value(t testing.TB, random *rand.Rand, f record.Field) record.Value {
	v := record.Value{Type: f.Type, Null: random.IntN(6) == 0}
	switch n := int64(random.Uint64()) >> random.IntN(64); {
	case v.Null:
		return v
	case random.IntN(2) == 0:
	case f.Type == record.BigInt:
		v.Int = n
		return v
	case f.Type == record.Double:
		v.Float = math.Float64frombits(random.Uint64())
		return v
	case f.Type.IsInstant():
		v.Int = n >> 5
		return v
	case f.Type == record.Date:
		v.Int = n >> 41
		return v
	case f.Type == record.Time:
		v.Int = random.Int64N(record.MicrosPerDay)
		return v
	case f.Type == record.Text || f.Type == record.Bytea:
		if v.Bytes = bytes.Repeat([]byte("x"), 1+random.IntN(20)); random.IntN(2) == 0 {
			v.Bytes[random.IntN(len(v.Bytes))] = []byte{0, 1, 0x7f, 0x80, 0xff}[random.IntN(5)]
		}
		return v
	}
	if f.Type != record.Row {
		f.Declared = record.Declared{}
	}
	v, err := f.Parse(c.texts[random.IntN(len(c.texts))])
	if err != nil {
		t.Fatal(err)
	}
	return v
}

// notSeven is a CHECK constraint that rejects some keys.
type notSeven struct{}

func (notSeven) Columns() []string { return []string{"id"} }

func (notSeven) Check(row *record.Delta) error {
	if row.Cols[0].Ints[0] == 7 {
		return errors.New("seven")
	}
	return nil
}

// decodeAll describes everything that a decoder makes of a batch of schema 0. It prints the columns' memory, so that -0 differs from 0.
func decodeAll(t testing.TB, s *streamv1.Stream, columns []string, raw []byte, m Meta) (string, error) {
	d, err := NewCheckedDecoder(s, append(slices.Clone(columns), "_offset", "_key"), func(*streamv1.Stream) ([]Check, error) { return []Check{notSeven{}}, nil })
	if err != nil {
		t.Fatal(err)
	}
	var text strings.Builder
	out := record.NewDelta(d.Schema(), 0)
	err = d.Decode(raw, m, out, func(at ids.Offset, key []byte, hasKey bool, value []byte, err error) {
		fmt.Fprintf(&text, "dead %d %q %v %q: %v\n", at, key, hasKey, value, err)
	})
	for _, c := range out.Cols {
		fmt.Fprintf(&text, "%v %v %v %v %v %v %q\n", c.Validity, c.Bools, c.Ints, c.Floats, c.Intervals, c.Offsets, c.Bytes)
	}
	return text.String(), err
}

func columnNames(s *streamv1.Stream) (names []string) {
	for _, c := range s.Columns {
		names = append(names, c.Name)
	}
	return names
}

// randomTable has a key and the given columns, under one of the parsing rules.
func randomTable(random *rand.Rand, samples []columnSample) *streamv1.Stream {
	s := stream(JSON, "id bigint")
	s.PrimaryKey = []string{"id"}
	s.Reading = []*millracev1.Reading{nil, {Version: record.ReadingLenient, TimeUnit: "ms", DateOrder: "dmy"}, {Version: record.ReadingLenient, AllValues: true}}[random.IntN(3)]
	for k, c := range samples {
		name := []string{"c", "C", `"\é`}[k%3] + strconv.Itoa(k/3)
		s.Columns = append(s.Columns, &millracev1.Column{Name: name, Type: c.typ, Declared: c.declared, NotNull: random.IntN(8) == 0})
	}
	return s
}

// bothBatches encodes the same random rows and tombstones as a statement does, and as JSON alone.
func bothBatches(t testing.TB, random *rand.Rand, s *streamv1.Stream, samples []columnSample) (binary, json []byte, binaryRows int) {
	e, err := NewEncoder(s)
	if err != nil {
		t.Fatal(err)
	}
	var schema record.Schema
	for _, c := range e.cols {
		schema = append(schema, c.Field)
	}
	var b, j BatchBuilder
	for id := range 12 {
		if random.IntN(6) == 0 {
			b.Add([]byte(strconv.Itoa(id)), true, nil)
			j.Add([]byte(strconv.Itoa(id)), true, nil)
			continue
		}
		row := record.NewDelta(schema, 1)
		row.N = 1
		row.Cols[0].AppendInt(int64(id))
		for k := range samples {
			row.Cols[k+1].AppendValue(samples[k].value(t, random, schema[k+1]))
		}
		want, wantErr := e.Encode(nil, row, 0)
		if short, _ := e.EncodeRow(nil, row, 0, len(want)-1); wantErr == nil && !bytes.Equal(short, want) {
			t.Fatalf("the limit for a record would not apply to %s", want)
		}
		value, err := e.EncodeRow([]byte("kept"), row, 0, 1<<20)
		if fmt.Sprint(err) != fmt.Sprint(wantErr) || !bytes.HasPrefix(value, []byte("kept")) {
			t.Fatalf("EncodeRow gives %q, %v; Encode fails with %v", value, err, wantErr)
		}
		if value = value[len("kept"):]; err != nil {
			continue
		}
		if HasBinaryRows(value) {
			binaryRows++
		}
		if err := b.AddRow(s, value); err != nil {
			t.Fatal(err)
		}
		j.Add(nil, false, want)
	}
	if b.Count() != j.Count() {
		t.Fatalf("%d records, want %d", b.Count(), j.Count())
	}
	return b.Payload(), j.Payload(), binaryRows
}

// readersOf returns the table itself, the table after ALTER, and streams over its log.
func readersOf(t testing.TB, s *streamv1.Stream) []*streamv1.Stream {
	altered, err := NewSchema(s, func(next *millracev1.Schema) error {
		fill := "5"
		next.Columns = append(slices.Delete(next.Columns, 1, 2), &millracev1.Column{Name: s.Columns[1].Name, Type: "bigint", Fill: &fill})
		next.Columns[1].Name = "renamed"
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	retyped := stream(JSON, "id bigint", s.Columns[1].Name+" text")
	retyped.PrimaryKey, retyped.Reading = s.PrimaryKey, s.Reading
	over, asBytes := stream(JSON, s.Columns[1].Name+" jsonb", "id numeric"), stream(Raw, "value bytea")
	over.Log, asBytes.Log = 1, 1
	return []*streamv1.Stream{s, altered, retyped, over, asBytes}
}

// Every reader gets from binary rows what it gets from the JSON that the same statement would have written.
func TestBinaryRowsEqualJSON(t *testing.T) {
	all, binaryRows := columnSamples(), 0
	for seed := range uint64(400) {
		random := rand.New(rand.NewPCG(seed, 0))
		samples := []columnSample{all[int(seed)%len(all)]}
		for range random.IntN(4) * random.IntN(4) {
			samples = append(samples, all[random.IntN(len(all))])
		}
		s := randomTable(random, samples)
		binary, json, n := bothBatches(t, random, s, samples)
		binaryRows += n
		if got, err := RestoreJSON(binary); err != nil || !bytes.Equal(got, json) {
			t.Fatalf("seed %d: the restored batch is\n%q, %v; want\n%q", seed, got, err, json)
		}
		if n > 0 && CheckRecords(binary, 12) == nil {
			t.Fatalf("seed %d: a client could send binary rows", seed)
		}
		if seed%3 == 0 {
			size, chosen := len(binary), func(at ids.Offset) bool { return at%3 == 0 }
			binary, _ = Erase(binary, 100, chosen)
			if json, _ = Erase(json, 100, chosen); len(binary) != size {
				t.Fatalf("seed %d: the erased batch has %d bytes, want %d", seed, len(binary), size)
			}
		}
		for i, reader := range readersOf(t, s) {
			columns := slices.DeleteFunc(columnNames(reader), func(string) bool { return random.IntN(5) == 0 })
			if reader.PrimaryKey != nil {
				columns = append(columns, deletedField)
			}
			got, err := decodeAll(t, reader, columns, binary, Meta{BaseOffset: 100})
			want, wantErr := decodeAll(t, reader, columns, json, Meta{BaseOffset: 100})
			if got != want || err != nil || wantErr != nil {
				t.Fatalf("seed %d: reader %d of %q gets\n%s%v; want\n%s%v", seed, i, json, got, err, want, wantErr)
			}
		}
	}
	if binaryRows < 2000 {
		t.Errorf("only %d rows were binary", binaryRows)
	}
}

func oneBinaryRow(t *testing.T, columns ...string) (s *streamv1.Stream, value []byte) {
	s = stream(JSON, columns...)
	s.PrimaryKey = []string{s.Columns[0].Name}
	e, err := NewEncoder(s)
	if err != nil {
		t.Fatal(err)
	}
	row := &record.Delta{N: 1}
	for range columns {
		row.Cols = append(row.Cols, record.Column{Type: record.BigInt, N: 1, Ints: []int64{1}})
	}
	if value, err = e.EncodeRow(nil, row, 0, 1<<20); err != nil {
		t.Fatal(err)
	}
	return s, value
}

// The bytes are stored, so they must not change. They mean nothing special as the value of a record.
func TestBinaryRowFormat(t *testing.T) {
	s, value := oneBinaryRow(t, "id bigint")
	if want := "\x03\x07\x01\x02\x04\"id\"\x04\x02\x00\x02"; string(value) != want {
		t.Errorf("the row is %q, want %q", value, want)
	}
	if it := NewIter(value); it.Next() || it.Err() == nil {
		t.Error("an Iter does not fail on binary rows")
	}
	var sent, raw BatchBuilder
	sent.Add(nil, false, value)
	if got, _ := decodeAll(t, s, nil, sent.Payload(), Meta{BaseOffset: 100}); !strings.HasPrefix(got, "dead 100") {
		t.Errorf("a record that imitates a row gives %s", got)
	}
	if err := raw.AddRow(stream(Raw, "value bytea"), value); err != nil || !bytes.Equal(raw.Payload(), sent.Payload()) {
		t.Errorf("the row of a raw table became %q, %v", raw.Payload(), err)
	}
	later := slices.Clone(value)
	later[2]++
	if _, err := decodeAll(t, s, nil, later, Meta{}); !fault.HasReason(err, version.ReasonNewerFormat) {
		t.Errorf("a later layout gives %v", err)
	}
	if _, value := oneBinaryRow(t, "id bigint", "_DELETED bigint"); HasBinaryRows(value) {
		t.Error("a row that JSON could turn into a tombstone is binary")
	}
}

func TestBinaryRowsOfTwoLayouts(t *testing.T) {
	s, first := oneBinaryRow(t, "a bigint")
	_, second := oneBinaryRow(t, "b bigint")
	var b, want BatchBuilder
	want.Add(nil, false, []byte(`{"a":1}`))
	want.Add(nil, false, []byte(`{"b":1}`))
	err := errors.Join(b.AddRow(s, first), b.AddRow(s, second))
	if got, _ := RestoreJSON(b.Payload()); err != nil || !bytes.Equal(got, want.Payload()) {
		t.Errorf("the batch is %q, %v", got, err)
	}
}

// FuzzBinaryRows checks that any bytes either fail or decode like the JSON that they stand for.
func FuzzBinaryRows(f *testing.F) {
	random := rand.New(rand.NewPCG(1, 0))
	samples := slices.DeleteFunc(columnSamples(), func(c columnSample) bool { return c.declared != "" || c.typ == "text" }) // text is not validated again
	s := randomTable(random, samples)
	s.Reading = &millracev1.Reading{Version: record.ReadingLenient, AllValues: true}
	for _, c := range s.Columns {
		c.NotNull = false
	}
	for range 4 {
		binary, _, _ := bothBatches(f, random, s, samples)
		f.Add(binary)
		for range 50 {
			damaged := slices.Clone(binary[:len(binary)-random.IntN(2)*random.IntN(len(binary))])
			damaged[random.IntN(len(damaged))] ^= 1 << random.IntN(8)
			f.Add(damaged)
		}
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		_, _ = Erase(raw, 0, func(at ids.Offset) bool { return at%2 == 0 }) // it must not panic
		got, err := decodeAll(t, s, columnNames(s), raw, Meta{})
		json, restoreErr := RestoreJSON(raw)
		if restoreErr != nil {
			if err == nil {
				t.Fatalf("%q decodes, but cannot be restored: %v", raw, restoreErr)
			}
			return
		}
		if want, wantErr := decodeAll(t, s, columnNames(s), json, Meta{}); got != want || (err == nil) != (wantErr == nil) {
			t.Fatalf("%q gives\n%s%v; want\n%s%v", raw, got, err, want, wantErr)
		}
	})
}
