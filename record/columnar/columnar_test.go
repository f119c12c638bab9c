package columnar

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testsize"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/textsearch"
)

func pick[T any](rng *rand.Rand, choices ...T) T { return choices[rng.IntN(len(choices))] }

// integers returns a generator with one of the distributions that select different encodings.
func integers(rng *rand.Rand) func() int64 {
	last, step, limit := rng.Int64()>>rng.IntN(64), pick[int64](rng, 1, 7, 1000, -1), int64(1)<<rng.IntN(63)
	return pick(rng,
		func() int64 { return last },
		func() int64 { last += step; return last },
		func() int64 { last += step * (rng.Int64N(100) - 10); return last },
		func() int64 { return step * rng.Int64N(limit) },
		func() int64 { return pick[int64](rng, 200, 200, 404, 500) },
		func() int64 { return pick[int64](rng, math.MinInt64, math.MaxInt64, 0, -1) },
		func() int64 { return int64(rng.Uint64()) })
}

var testWords = strings.Fields("error Timeout İstanbul \u212aelvin Straße 日本語 user42 4bf92f3577b3 a 7 x_y e\u0301 ȺȾ")

func texts(rng *rand.Rand) func() string {
	number := integers(rng)
	return pick(rng,
		func() string { return "" },
		func() string { return fmt.Sprintf("%x", number()) },
		func() string { return strings.Repeat("long ", rng.IntN(2)*rng.IntN(60)) + fmt.Sprint(number()) },
		func() string {
			text := ""
			for range rng.IntN(12) {
				text += pick(rng, testWords...) + pick(rng, " ", " ", ", ", "/", fmt.Sprint(rng.IntN(1e6)))
			}
			return text
		})
}

func documents(t testing.TB, rng *rand.Rand) func() []byte {
	number, text, keys, odd := integers(rng), texts(rng), pick(rng, 1, 3, 100, 10000), rng.IntN(3) == 0
	return func() []byte {
		object := map[string]any{}
		for range rng.IntN(5) {
			object[fmt.Sprint("k", rng.IntN(keys))] = pick[any](rng, number(), text(), nil, true, []any{"}", map[string]any{"k0": `",`}})
		}
		var doc any = object
		if odd && rng.IntN(20) == 0 {
			doc = pick[any](rng, []string{"k0"}, "k0", 1, nil, map[string]any{"\"\x01\\": 1, "": "\x01", "é": 2})
		}
		encoded, _ := json.Marshal(doc)
		v, err := record.Field{Type: record.JSONB}.Parse(string(encoded))
		if err != nil {
			t.Fatal(err)
		}
		return v.Bytes
	}
}

func randomColumn(t testing.TB, rng *rand.Rand, typ record.Type, n int) record.Column {
	c, nulls := record.NewColumn(typ, n), pick(rng, 0, 0, 0.01, 0.5, 1)
	number, text, document, divisor := integers(rng), texts(rng), documents(t, rng), pick(rng, 1, 100, 1e9, math.Pi)
	for range n {
		v := record.Value{Type: typ, Null: rng.Float64() < nulls}
		switch {
		case typ == record.JSONB:
			v.Bytes = document()
		case typ.Varlen():
			v.Bytes = []byte(text())
		case typ == record.Double && rng.IntN(100) == 0:
			v.Float = pick(rng, math.NaN(), math.Inf(-1), math.Copysign(0, -1), 5e-324, math.MaxFloat64)
		case typ == record.Double:
			v.Float = float64(number()) / divisor
		case typ == record.IntervalT:
			v.Interval = record.Interval{Months: int32(number()), Days: int32(number()), Micros: number()}
		default:
			v.Int = number()
		}
		c.AppendValue(v)
	}
	return c
}

var testTypes = []record.Type{record.Boolean, record.BigInt, record.TimestampTZ, record.Double, record.IntervalT, record.Text, record.Bytea, record.JSONB}

func randomFile(t testing.TB, rng *rand.Rand, w *Writer, n int) (*record.Delta, []byte) {
	rows, schema := &record.Delta{N: n}, record.Schema{}
	for _, typ := range testTypes {
		rows.Cols, schema = append(rows.Cols, randomColumn(t, rng, typ, n)), append(schema, record.Field{Name: typ.String(), Type: typ})
	}
	file, err := w.Write(schema, rows, []byte("metadata"))
	if err != nil {
		t.Fatal(err)
	}
	return rows, file
}

// eachFile calls check with an open reader for each of some random files. The writer and the reader are reused, as they are in a node.
func eachFile(t *testing.T, check func(t *testing.T, rng *rand.Rand, rows *record.Delta, r *Reader)) {
	var w Writer
	var r Reader
	for seed := range testsize.Pick[uint64](60, 1500) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 1))
			w.Fast = seed%4 == 3
			rows, file := randomFile(t, rng, &w, pick(rng, 0, 1, 9, 300, 3000, 3000))
			if err := r.Open(bytes.NewReader(file), int64(len(file))); err != nil || r.Rows != rows.N || string(r.Metadata) != "metadata" {
				t.Fatalf("%d of %d rows, metadata %q, error %v", r.Rows, rows.N, r.Metadata, err)
			}
			check(t, rng, rows, &r)
		})
	}
}

func same(a, b record.Value) bool {
	return a.Null == b.Null && a.Int == b.Int && math.Float64bits(a.Float) == math.Float64bits(b.Float) && a.Interval == b.Interval && bytes.Equal(a.Bytes, b.Bytes)
}

// someRows returns all rows, and nil to request them, or the same few rows twice.
func someRows(rng *rand.Rand, n int) (rows, requested []int32) {
	few := rng.IntN(2) == 0
	for i := range int32(n) {
		if !few || rng.IntN(n) < 3 {
			rows = append(rows, i)
		}
	}
	if few {
		return rows, rows
	}
	return rows, nil
}

func TestValuesSurvive(t *testing.T) {
	var v Vector
	eachFile(t, func(t *testing.T, rng *rand.Rand, want *record.Delta, r *Reader) {
		for c := range r.Columns {
			rows, requested := someRows(rng, want.N)
			if err := r.Read(&r.Columns[c], requested, &v); err != nil {
				t.Fatal(err)
			}
			for _, i := range rows {
				if got := v.Values.Value(v.Index(i)); !same(got, want.Cols[c].Value(int(i))) {
					t.Fatalf("%s, row %d: got %+v, want %+v", r.Columns[c].Name, i, got, want.Cols[c].Value(int(i)))
				}
			}
		}
	})
}

func TestReadSelected(t *testing.T) {
	eachFile(t, func(t *testing.T, rng *rand.Rand, want *record.Delta, r *Reader) {
		var v Vector // the values of the previous column remain in the rows that are not selected
		for c := range r.Columns {
			rows, share := []int32{}, pick(rng, 0, 0.01, 0.1, 0.1, 0.5)
			for i := range int32(want.N) {
				if rng.Float64() < share {
					rows = append(rows, i)
				}
			}
			if err := r.ReadSelected(&r.Columns[c], rows, &v); err != nil {
				t.Fatal(err)
			}
			for _, i := range rows {
				if got := v.Values.Value(v.Index(i)); !same(got, want.Cols[c].Value(int(i))) {
					t.Fatalf("%s, row %d: got %+v, want %+v", r.Columns[c].Name, i, got, want.Cols[c].Value(int(i)))
				}
			}
		}
	})
}

// TestDistinctShortValues uses values that differ only in their length or in one byte, and more of them than distinct.recent has entries.
func TestDistinctShortValues(t *testing.T) {
	rng, c := rand.New(rand.NewPCG(1, 1)), record.NewColumn(record.Bytea, 0)
	for range 20000 {
		v := make([]byte, rng.IntN(19))
		if len(v) > 0 {
			v[rng.IntN(len(v))] = pick[byte](rng, 0, 1, 8, 15, 255)
		}
		c.AppendBytes(v)
	}
	var d distinct
	if !d.find(&c, true) {
		t.Fatal("the values were not counted")
	}
	codes := map[string]int64{}
	for i := range c.N {
		v := string(c.At(i))
		if _, ok := codes[v]; !ok {
			codes[v] = int64(len(codes))
		}
		if d.codes[i] != codes[v] {
			t.Fatalf("row %d (%x) has code %d, want %d", i, v, d.codes[i], codes[v])
		}
	}
}

func TestReadKeys(t *testing.T) {
	var v Vector
	reduced := 0
	eachFile(t, func(t *testing.T, rng *rand.Rand, all *record.Delta, r *Reader) {
		keys := []string{"k0", "k2", "k0", "absent"}[rng.IntN(3):][:1+rng.IntN(2)]
		rows, requested := someRows(rng, all.N)
		if err := r.ReadKeys(r.Column("jsonb"), keys, requested, &v); err != nil {
			t.Fatal(err)
		}
		for _, i := range rows {
			got, want := v.Values.Value(v.Index(i)), all.Cols[slices.Index(testTypes, record.JSONB)].Value(int(i))
			if same(got, want) {
				continue
			}
			reduced++
			var gotMembers, wantMembers map[string]json.RawMessage
			canonical, err := record.Field{Type: record.JSONB}.Parse(string(got.Bytes))
			if err != nil || !same(got, canonical) || json.Unmarshal(got.Bytes, &gotMembers) != nil || json.Unmarshal(want.Bytes, &wantMembers) != nil {
				t.Fatalf("row %d: got %q for %q", i, got.Bytes, want.Bytes)
			}
			for _, key := range keys {
				if !reflect.DeepEqual(gotMembers[key], wantMembers[key]) {
					t.Fatalf("row %d, key %s: got %s for %s", i, key, got.Bytes, want.Bytes)
				}
			}
		}
	})
	if reduced == 0 {
		t.Error("every document was read whole")
	}
}

func TestIndexesAdmitEveryValue(t *testing.T) {
	var absentValues, absentWords int
	eachFile(t, func(t *testing.T, rng *rand.Rand, rows *record.Delta, r *Reader) {
		for c := range r.Columns {
			col := &r.Columns[c]
			for i := 0; i < rows.N; i += 1 + rng.IntN(20) {
				v := rows.Cols[c].Value(i)
				if v.Null {
					continue
				}
				if key := OrderKey(v); Ordered(v.Type) && (key < col.Min || key > col.Max) {
					t.Fatalf("%s: %+v is out of range", col.Name, v)
				}
				if ok, err := r.MayContain(col, []record.Value{v}); !ok {
					t.Fatalf("%s: the Bloom filter lacks %+v: %v", col.Name, v, err)
				}
				if v.Type != record.Text {
					continue
				}
				text := textsearch.Normalize(nil, v.Bytes)
				from := rng.IntN(len(text))
				piece := text[from:][:1+rng.IntN(len(text)-from)]
				if ok, err := r.MayContainText(col, piece); !ok {
					t.Fatalf("the word index lacks %q of %q: %v", piece, v.Bytes, err)
				}
			}
		}
		if ok, _ := r.MayContain(r.Column("text"), []record.Value{{Type: record.Text, Bytes: []byte("absent")}}); !ok {
			absentValues++
		}
		if ok, _ := r.MayContainText(r.Column("text"), []byte("bsen")); !ok {
			absentWords++
		}
	})
	if absentValues == 0 || absentWords == 0 {
		t.Errorf("%d files exclude an absent value, and %d an absent word", absentValues, absentWords)
	}
}

func TestOrderKey(t *testing.T) {
	ascending := []float64{math.Inf(-1), -1, -5e-324, 0, 5e-324, 2, math.Inf(1), math.NaN()}
	key := func(f float64) int64 { return OrderKey(record.Value{Type: record.Double, Float: f}) }
	for i := 1; i < len(ascending); i++ {
		if key(ascending[i-1]) >= key(ascending[i]) {
			t.Errorf("%v does not sort before %v", ascending[i-1], ascending[i])
		}
	}
	if key(math.Copysign(0, -1)) != key(0) {
		t.Error("the zeros differ")
	}
	if OrderKey(record.Value{Type: record.Text, Bytes: []byte("z")}) >= OrderKey(record.Value{Type: record.Text, Bytes: []byte("é")}) {
		t.Error("z does not sort before é")
	}
}

// readAll reads every part of a file, and returns the first error.
func readAll(file []byte) error {
	var r Reader
	var v Vector
	err := r.Open(bytes.NewReader(file), int64(len(file)))
	var read func(columns []Column)
	read = func(columns []Column) {
		for i := 0; i < len(columns) && err == nil; i++ {
			c := &columns[i]
			_, bloomErr := r.MayContain(c, []record.Value{{Type: c.Type}})
			_, idErr := r.MayContainText(c, []byte(" 12345 "))
			_, wordErr := r.MayContainText(c, []byte("a"))
			for _, e := range []error{bloomErr, idErr, wordErr, r.Read(c, nil, &v), r.ReadSelected(c, []int32{}, &v), r.ReadKeys(c, []string{"k0"}, nil, &v)} {
				if e != nil {
					err = e
				}
			}
			read(c.fields)
		}
	}
	read(r.Columns)
	return err
}

func TestDamageIsDetected(t *testing.T) {
	for seed := range uint64(6) {
		rng := rand.New(rand.NewPCG(seed, 2))
		_, file := randomFile(t, rng, &Writer{}, pick(rng, 50, 1000))
		if err := readAll(file); err != nil {
			t.Fatal(err)
		}
		for range 100 {
			damaged, at := slices.Clone(file), rng.IntN(pick(rng, 10, 200, len(file)))
			damaged[at] ^= 1 << rng.IntN(8)
			for _, f := range [][]byte{damaged, file[:at]} {
				if err := readAll(f); err != errDamaged {
					t.Fatalf("seed %d: damage at byte %d of %d gave %v", seed, at, len(file), err)
				}
			}
		}
	}
}

// FuzzChunks decodes arbitrary chunks whose checksums are right.
func FuzzChunks(f *testing.F) {
	for seed := range uint64(len(testTypes)) {
		c := randomColumn(f, rand.New(rand.NewPCG(seed, 3)), testTypes[seed], 40)
		f.Add(uint8(seed), uint8(40), uint8(0), (&valueWriter{}).append(nil, &c), []byte{0, 0, 2, 0})
	}
	f.Fuzz(func(t *testing.T, typ, rows, dictionary uint8, values, codes []byte) {
		var w Writer
		c := Column{Type: testTypes[int(typ)%len(testTypes)], Dictionary: int(dictionary), flags: onlyObjects, Nulls: 1}
		w.endChunk(&c, chunkValues, append(w.body, values...))
		w.endChunk(&c, chunkCodes, append(w.body, codes...))
		if c.Type == record.JSONB {
			c.fields = []Column{{Name: "k0", Type: fieldType}}
			w.endChunk(&c.fields[0], chunkValues, append(w.body, values...))
		}
		directory := appendColumns(appendBytes(appendCount(nil, int(rows)), nil), []Column{c})
		file := binary.LittleEndian.AppendUint32([]byte{formatVersion}, uint32(len(directory)))
		file = binary.LittleEndian.AppendUint32(file, directoryChecksum(formatVersion, directory))
		if err := readAll(slices.Concat(file, directory, w.body)); err != nil && err != errDamaged {
			t.Fatal(err)
		}
	})
}
