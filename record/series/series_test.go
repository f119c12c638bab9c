package series

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"flag"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"github.com/cespare/xxhash/v2"
	"github.com/prometheus/prometheus/model/labels"

	"github.com/millrace/millrace/internal/ids"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/autoschema"
	"github.com/millrace/millrace/record/columnar"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/record/sample"
)

var rewrite = flag.Bool("rewrite", false, "write the files in testdata")

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// model is a log of random samples, with the plain list of them.
type model struct {
	head    *Head
	batches map[ids.Offset][]byte // the canonical ones
	samples []modelSample
}

type modelSample struct {
	at     ids.Offset
	series labels.Labels
	text   string
}

func describe(series labels.Labels, p sample.Point) string {
	return fmt.Sprintf("%s %d %x %x", series, p.Time, math.Float64bits(p.Value), p.Histogram)
}

func newLoader(t testing.TB) *Loader {
	def := &streamv1.Stream{Format: formats.JSON, WatermarkColumn: "time"}
	for _, c := range autoschema.MetricsShape.Columns {
		def.Columns = append(def.Columns, &millracev1.Column{Name: c.Name, Type: c.Type.String()})
	}
	decoder, err := formats.NewDecoder(def, sample.Columns())
	must(t, err)
	return NewLoader(decoder)
}

func randomValue(random *rand.Rand, kind int) float64 {
	special := []float64{sample.Stale(), math.NaN(), math.Inf(1), math.Inf(-1), math.Copysign(0, -1), math.MaxFloat64, 1e-300, 1 << 53, -1e15, 0.1}
	if random.IntN(50) == 0 || kind%5 == 4 {
		return special[random.IntN(len(special))]
	}
	return []float64{7, float64(random.Int64N(1<<(kind%50)) * 4096), float64(random.IntN(1e5)-500) / 100, random.NormFloat64()}[kind%5]
}

// newModel makes batches whose records are in the order of a scrape, of a backfill, or random.
func newModel(t testing.TB, seed uint64, batches int) *model {
	random, m, loader := rand.New(rand.NewPCG(seed, 0)), &model{head: NewHead(100), batches: map[ids.Offset][]byte{}}, newLoader(t)
	count := []int{3, 40, 3000}[seed%3]
	for n := range batches {
		var payload formats.BatchBuilder
		order, id, spaced := random.IntN(3), random.IntN(count), random.IntN(8) == 0
		for range 1 + random.IntN(300) {
			id = []int{(id + 1) % count, id, random.IntN(count)}[order]
			series := labels.FromStrings("__name__", fmt.Sprint("m", id%7), "id", fmt.Sprint(id), fmt.Sprint("k", id%3), []string{"a", "Ab", "é\""}[id/3%3])
			for i := range id % 11 {
				series = labels.NewBuilder(series).Set(fmt.Sprint("wide", i), "x").Labels()
			}
			p, key := sample.Point{Time: 1.7e15 + int64(n)*15e6 - int64(id%2)*random.Int64N(1e9), Value: randomValue(random, id)}, sample.Key{Start: int64(id % 2)}
			if series.Range(func(l labels.Label) { key.AddLabel([]byte(l.Name), []byte(l.Value)) }); id%13 == 2 && !spaced {
				p.Histogram, key.Help = bytes.Repeat([]byte{byte(n)}, 1+random.IntN(600)), []byte("has a companion")
			}
			record := new(sample.Codec).Append(nil, p, key.Append(nil))
			if spaced {
				record = append([]byte{' '}, record...)
			}
			payload.Add(nil, false, record)
			m.samples = append(m.samples, modelSample{m.head.End, series, describe(series, p)})
		}
		_, err := loader.Add(m.head, m.head.End, payload.Payload(), formats.Meta{BaseOffset: m.head.End})
		if must(t, err); !spaced {
			m.batches[m.head.End] = payload.Payload()
		}
		m.head.End += ids.Offset(payload.Count())
	}
	return m
}

func seal(t testing.TB, h *Head) ([]byte, map[ids.Offset]uint32) {
	columns, err := new(columnar.Writer).Write(nil, &record.Delta{}, nil)
	must(t, err)
	file, rebuilt, err := h.Snapshot().Seal(columns, func() {})
	must(t, err)
	return file, rebuilt
}

func selected(src Source, q Query) (got []string, err error) {
	q.MinTime, q.MaxTime = math.MinInt64, math.MaxInt64
	err = Select(src, q, func(series labels.Labels, c Chunk) error {
		var s Samples
		err := c.Decode(&s)
		for i := c.Skip; i < c.Count && err == nil && !series.Has(sample.MetadataLabel); i++ {
			p := sample.Point{Time: s.Times[i], Value: s.Values[i]}
			if len(s.Histograms) > 0 {
				p.Histogram = s.Histograms[i]
			}
			got = append(got, describe(series, p))
		}
		return err
	})
	slices.Sort(got)
	return got, err
}

func rebuild(f *File) (batches map[ids.Offset][]byte, err error) {
	batches = map[ids.Offset][]byte{}
	for r := (Replay{MaxBytes: 100_000, End: f.From}); r.End < f.End; {
		if err := r.Load(f, r.End, f.End); err != nil {
			return nil, err
		}
		for base, raw := range r.Payloads() {
			batches[base] = bytes.Clone(raw)
		}
	}
	return batches, nil
}

// check compares random selections with the list of samples, and the rebuilt batches with the originals.
func (m *model) check(t *testing.T, file []byte, random *rand.Rand) {
	f, err := Open(bytes.NewReader(file), int64(len(file)), NewCache(20_000))
	must(t, cmp.Or(err, f.Verify()))
	if got, err := rebuild(f); err != nil || !maps.EqualFunc(got, m.batches, bytes.Equal) {
		t.Fatalf("rebuilt %d batches instead of these %d: %v", len(got), len(m.batches), err)
	}
	names, values := []string{"__name__", "id", "k0", "k1", "none"}, []string{"", "m1", "1", "1.*", "m1|m2|m1", ".+", ".*", "a", "(?i)a.*", "a|", "2.", "[Aa].*"}
	for range 40 {
		q := Query{From: m.samples[random.IntN(2)*random.IntN(len(m.samples))].at}
		for range random.IntN(4) {
			q.Matchers = append(q.Matchers, labels.MustNewMatcher(labels.MatchType(random.IntN(4)), names[random.IntN(len(names))], values[random.IntN(len(values))]))
		}
		var want []string
		for _, s := range m.samples {
			if s.at >= q.From && labels.Selector(q.Matchers).Matches(s.series) {
				want = append(want, s.text)
			}
		}
		slices.Sort(want)
		for _, src := range []Source{m.head, f} {
			if got, err := selected(src, q); err != nil || !slices.Equal(got, want) {
				t.Fatalf("%T, %v: got %d samples instead of these %d: %v", src, q, len(got), len(want), err)
			}
		}
	}
}

func TestAgainstModel(t *testing.T) {
	for seed := range uint64(9) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			m := newModel(t, seed, 25)
			file, rebuilt := seal(t, m.head)
			if len(rebuilt) != len(m.batches) {
				t.Errorf("%d of %d canonical batches were verified", len(rebuilt), len(m.batches))
			}
			m.check(t, file, rand.New(rand.NewPCG(seed, 1)))
		})
	}
}

// Stored files depend on the format and on the spelling of records.
func TestFormatNeverChanges(t *testing.T) {
	const path, wantHash = "testdata/format1.file", 0x321160df753d3c65
	m := newModel(t, 1, 8)
	if file, _ := seal(t, m.head); *rewrite {
		must(t, os.WriteFile(path, file, 0o644))
	}
	file, err := os.ReadFile(path)
	must(t, err)
	m.check(t, file, rand.New(rand.NewPCG(1, 1)))
	hash := uint64(0)
	for _, raw := range m.batches {
		hash ^= xxhash.Sum64(raw)
	}
	if hash != wantHash {
		t.Errorf("records are spelled differently: hash %#x", hash)
	}
}

func TestDamageIsNoticed(t *testing.T) {
	m := newModel(t, 1, 2)
	file, _ := seal(t, m.head)
	want, _ := selected(m.head, Query{})
	for i := 0; i < len(file); i += 3 {
		file[i] ^= 4
		if f, _ := Open(bytes.NewReader(file), int64(len(file)), nil); f != nil {
			got, selectErr := selected(f, Query{})
			batches, rebuildErr := rebuild(f)
			if f.Verify() == nil || selectErr == nil && !slices.Equal(got, want) || rebuildErr == nil && !maps.EqualFunc(batches, m.batches, bytes.Equal) {
				t.Fatalf("a change of byte %d was not noticed", i)
			}
		}
		file[i] ^= 4
	}
}

// FuzzRecord checks that the shortcut for canonical records agrees with the stream's decoder, and that only identical batches count as rebuilt.
func FuzzRecord(f *testing.F) {
	for _, start := range []string{`{`, `{"value":1.50,`, `{"value":-0,`, `{"value":1e999,`, `{"value":"NaN",`, `{"value":01,`, `{"value":5e-324,`} {
		for _, key := range []string{`"name":"a"}`, `"name":"a","value":2}`, `"name":"a","value":null}`, `"name":"a","TIME":null}`, `"labels":{"a":[1,{"b":"}"}],"c":"\\"},"name":"a","host":"h"}`, `"name":`} {
			f.Add([]byte(start + `"time":"2026-01-01T00:00:00.000000Z",` + key))
		}
	}
	loader := newLoader(f)
	f.Fuzz(func(t *testing.T, text []byte) {
		load := func(record []byte) (*Head, []byte) {
			h, raw := NewHead(0), bytes.Clone(loader.batchOf(record))
			_, err := loader.Add(h, 0, raw, formats.Meta{})
			h.End++
			must(t, err)
			return h, raw
		}
		direct, raw := load(text)
		decoded, _ := load(append([]byte{' '}, text...))
		got, _ := selected(direct, Query{})
		if want, _ := selected(decoded, Query{}); !slices.Equal(got, want) && !bytes.Contains(text, []byte(`"_`)) && bytes.HasPrefix(text, []byte("{")) {
			t.Fatalf("%s: got %q, but the decoder gives %q", text, got, want)
		}
		if file, verified := seal(t, direct); len(verified) > 0 {
			f, _ := Open(bytes.NewReader(file), int64(len(file)), nil)
			if batches, err := rebuild(f); !bytes.Equal(batches[0], raw) {
				t.Fatalf("%s became %s: %v", text, batches[0], err)
			}
		}
	})
}

// FuzzChunk takes its input as integers to encode, and as a chunk from another node.
func FuzzChunk(f *testing.F) {
	f.Add(binary.LittleEndian.AppendUint64(make([]byte, 24), 1<<63))
	f.Add([]byte("some integers of eight bytes, which differ in many bits"))
	f.Fuzz(func(t *testing.T, data []byte) {
		_ = (&Chunk{Count: 9, Values: data}).Decode(&Samples{})
		_ = (&Chunk{Count: 9, Values: data, Times: data}).Decode(&Samples{})
		want := []int64{0}
		for ; len(data) >= 8 && len(want) < maxSamples; data = data[8:] {
			want = append(want, int64(binary.LittleEndian.Uint64(data)))
		}
		got := make([]int64, len(want))
		if err := readInts(appendInts(nil, want), got); err != nil || !slices.Equal(got, want) {
			t.Fatalf("%v became %v: %v", want, got, err)
		}
	})
}
