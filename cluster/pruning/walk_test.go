package pruning

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
)

func testStream() *streamv1.Stream {
	return &streamv1.Stream{Id: 1, Format: formats.JSON, WatermarkColumn: "at", Columns: []*millracev1.Column{{Name: "at", Type: "timestamptz"}}}
}

// modelLog is a log whose batches have one row each, with an event time.
type modelLog struct {
	batches []logformat.Batch
	events  []int64
	first   int // of the batches that retention has left
	end     ids.Offset
	stored  map[[2]uint64][]byte
	lookups int
}

func (l *modelLog) Get(end ids.Offset, level uint8) ([]byte, error) {
	l.lookups++
	return l.stored[[2]uint64{uint64(end), uint64(level)}], nil
}

func (l *modelLog) add(count uint32, event int64) {
	l.batches, l.events = append(l.batches, logformat.Batch{BaseOffset: l.end, Count: count}), append(l.events, event)
	l.end += ids.Offset(count)
}

// scan walks a range, and returns the event times that it read and the number of rows that it counted.
func (l *modelLog) scan(t *testing.T, w *Walk, from, to ids.Offset) (read []int64, counted int) {
	w.Shape, w.First, w.End = ShapeOf(testStream(), 1), l.batches[l.first].BaseOffset, l.end
	for from < to {
		pieces, next, err := w.Next(l, from, to)
		if err != nil {
			t.Fatal(err)
		}
		for _, p := range pieces {
			if p.Action == Count {
				counted += int(p.Summary.Rows)
			}
			for i := l.first; p.Action == Read && i < len(l.batches); i++ {
				if b := &l.batches[i]; b.BaseOffset >= p.From && b.BaseOffset < p.To {
					read = append(read, l.events[i])
					l.build(p.Builder, i)
				}
			}
			if p.Builder != nil {
				p.Builder.Finish()
			}
		}
		for _, s := range w.TakeBuilt() {
			l.stored[[2]uint64{uint64(s.End), uint64(s.Level)}] = s.Value
		}
		from = next
	}
	return read, counted
}

func (l *modelLog) build(b *Builder, i int) {
	if b == nil {
		return
	}
	cols := []record.Column{record.NewColumn(record.Text, 1), record.NewColumn(record.TimestampTZ, 1), record.NewColumn(record.TimestampTZ, 1)}
	cols[0].AppendNull()
	cols[1].AppendInt(0)
	cols[2].AppendInt(l.events[i])
	b.Add(l.batches[i].BaseOffset, &l.batches[i], cols, 0, 0, l.events[i])
}

func countAll(_ *Summary, exact bool) Action {
	if exact {
		return Count
	}
	return Read
}

func skipOutside(b Bounds) func(*Summary, bool) Action {
	return func(s *Summary, _ bool) Action {
		if b.Match(s) {
			return Read
		}
		return Skip
	}
}

// TestWalk compares walks over random ranges with the batches in them, while the log grows and is trimmed.
func TestWalk(t *testing.T) {
	for seed := range uint64(20) {
		rng, l := rand.New(rand.NewPCG(seed, 0)), &modelLog{stored: map[[2]uint64][]byte{}}
		for step := range 100 {
			for range 1 + rng.IntN(20) {
				l.add(uint32(1+rng.IntN([]int{10, 500, 6000}[rng.IntN(3)])), int64(len(l.events)-rng.IntN(30)))
			}
			if rng.IntN(10) == 0 {
				l.first += rng.IntN(len(l.batches)-l.first) / 4
			}
			lo, hi := l.first, len(l.batches)
			if rng.IntN(2) == 0 {
				lo += rng.IntN(hi - lo)
				hi -= rng.IntN(hi - lo)
			}
			from, to := l.batches[lo].BaseOffset, l.batches[hi-1].BaseOffset+ids.Offset(l.batches[hi-1].Count)
			w := &Walk{Build: rng.IntN(4) > 0, BuildLast: rng.IntN(2) == 0, MaxBuild: ids.Offset(rng.IntN(3)) * BlockOffsets, Decide: countAll}
			if rng.IntN(2) == 0 {
				if read, counted := l.scan(t, w, from, to); len(read)+counted != hi-lo {
					t.Fatalf("seed %d, step %d: read %d and counted %d of %d rows", seed, step, len(read), counted, hi-lo)
				}
				continue
			}
			least := rng.Int64N(int64(hi))
			outside := func(event int64) bool { return event < least || event > least+10 }
			w.Decide = skipOutside(within(Event, Range{least, least + 10}))
			read, _ := l.scan(t, w, from, to)
			if got, want := slices.DeleteFunc(read, outside), slices.DeleteFunc(slices.Clone(l.events[lo:hi]), outside); !slices.Equal(got, want) {
				t.Fatalf("seed %d, step %d: read %v, want %v", seed, step, got, want)
			}
		}
	}
}

func TestLookupsAreLogarithmic(t *testing.T) {
	const blocks = 5000
	l := &modelLog{stored: map[[2]uint64][]byte{}}
	for i := range blocks {
		l.add(BlockOffsets, int64(i))
	}
	for range Levels {
		l.scan(t, &Walk{Build: true, Decide: countAll}, 0, l.end)
	}
	l.lookups = 0
	if read, _ := l.scan(t, &Walk{Decide: skipOutside(within(Event, Range{3000, 3000}))}, 0, l.end); len(read) != 1 || l.lookups > 100 {
		t.Errorf("read %d batches with %d lookups", len(read), l.lookups)
	}
}

func TestSummariesSurviveOnlyHarmlessChanges(t *testing.T) {
	altered := func(def *streamv1.Stream, edit func(*millracev1.Schema)) *streamv1.Stream {
		def, err := formats.NewSchema(def, func(s *millracev1.Schema) error { edit(s); return nil })
		if err != nil {
			t.Fatal(err)
		}
		return def
	}
	addColumn := func(s *millracev1.Schema) {
		s.Columns = append(s.Columns, &millracev1.Column{Name: "n", Type: "bigint"})
	}
	retained, reformatted, reader := testStream(), testStream(), testStream()
	retained.RetentionUs, reformatted.Format, reader.Log = 1, formats.CSV, 2
	for _, c := range []struct {
		name          string
		before, after *streamv1.Stream
		valid         bool
	}{
		{"a retention", testStream(), retained, true},
		{"a new column", testStream(), altered(testStream(), addColumn), true},
		{"a new column over another stream's log", reader, altered(reader, addColumn), false},
		{"max_ahead", testStream(), altered(testStream(), func(s *millracev1.Schema) { s.MaxAheadUs = 1 }), false},
		{"the format", testStream(), reformatted, false},
	} {
		if got := ShapeOf(c.after, 1).accepts(ShapeOf(c.before, 1).empty()); got != c.valid {
			t.Errorf("%s: valid is %v", c.name, got)
		}
	}
}

func FuzzSummary(f *testing.F) {
	s := ShapeOf(testStream(), 8).empty()
	f.Add(s.encode())
	s.include(Event, Range{math.MinInt64, 5})
	f.Add(s.encode())
	f.Fuzz(func(t *testing.T, encoded []byte) {
		var s, again Summary
		if s.decode(encoded) && (!again.decode(s.encode()) || again != s) {
			t.Fatalf("%+v became %+v", s, again)
		}
	})
}
