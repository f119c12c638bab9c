package source

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/logrows"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/views/graph"
	"github.com/millrace/millrace/views/memory"
	"github.com/millrace/millrace/views/progress"
)

// decodedRows is what a source with the plan's columns makes of a log, sharing what it can.
func decodedRows(t *testing.T, d *decodedBatches, l *memLog, log *graph.Log, from ids.Offset) (rows *record.Delta, shared int) {
	t.Helper()
	usage := memory.NewBudget(resource.NewGovernor(resource.Config{ViewBytes: 1 << 30}), 0).NewView(t.Context(), resource.Spec{}, nil)
	s := &Source{host: &Host{decoded: d}, plan: &graph.Source{Log: log, Ops: nil}, workspace: &workspace{}, account: usage.NewAccount()}
	sc := &scan{pos: progress.Position{Offset: from}}
	dec, err := formats.NewDecoder(log.Stream, log.Columns)
	if err != nil {
		t.Fatal(err)
	}
	sc.dec, sc.in = dec, record.NewDelta(dec.Schema(), 0)
	c := &chunk{source: s, scan: sc, live: true, reader: logrows.Reader{Decoder: dec, Buffer: &s.workspace.buf}}
	err = l.Read(logformat.NewCursor(0, log.ID, from), func(b *logformat.Batch) (bool, error) {
		before := s.shared
		s.shared = nil
		if err := c.decode(b); err != nil {
			return false, err
		}
		if s.shared != nil {
			shared++
		} else {
			s.shared = before
		}
		return true, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if sc.pos.HasEvent != dec.HasEventTime || sc.pos.MaxEvent != dec.MaxEventTime {
		t.Fatal("the position lacks the event time")
	}
	return sc.in, shared
}

// TestDecodedOnce has sources with different columns read one log: each batch is looked into once, and all get what they
// would have decoded themselves.
func TestDecodedOnce(t *testing.T) {
	l := newMemLog()
	for i := range 40 {
		var events []string
		for r := range 10 {
			n := i*10 + r
			e := event(n)
			switch {
			case n%13 == 0:
				e = `{"k": "x", "n": tr`
			case n%5 == 0:
				e = fmt.Sprintf(`{"n":%d}`, n)
			}
			events = append(events, e)
		}
		l.append(ids.Tick(i+1), events)
	}
	plans := []*graph.Log{
		{Stream: streamDef(), ID: testStream, Columns: []string{"n", "k"}},
		{Stream: streamDef(), ID: testStream, Columns: []string{"ts", "_watermark", "_offset"}},
		{Stream: streamDef(), ID: testStream, Columns: []string{"k", "_tick", "ts", "n"}},
		{Stream: streamDef(), ID: testStream, Columns: nil},
	}
	alone := make([]*record.Delta, len(plans))
	for i, p := range plans {
		d := newDecodedBatches(1 << 20)
		d.add(0, p)
		var shared int
		if alone[i], shared = decodedRows(t, d, l, p, 0); shared != 0 {
			t.Fatalf("%d batches were shared with nobody", shared)
		}
		d.remove(0, p)
	}

	d := newDecodedBatches(1 << 20)
	for _, p := range plans {
		d.add(0, p)
	}
	clear(l.raws)
	for i, p := range plans {
		got, shared := decodedRows(t, d, l, p, 0)
		if shared != 40 || !reflect.DeepEqual(rowsOf(got), rowsOf(alone[i])) {
			t.Fatalf("of 40 batches %d were shared; %v instead of %v", shared, rowsOf(got), rowsOf(alone[i]))
		}
	}
	for at, n := range l.raws {
		if n != 1 {
			t.Fatalf("the batch at %v was looked into %d times", at, n)
		}
	}

	// One that joins in the middle has another event time at first, and another column than was decoded.
	late := &graph.Log{Stream: streamDef(), ID: testStream, Columns: []string{"_watermark", "_time"}}
	d.add(0, late)
	if _, shared := decodedRows(t, d, l, late, 100); shared != 0 {
		t.Fatalf("%d batches were taken that lack a column", shared)
	}
	marks := &graph.Log{Stream: streamDef(), ID: testStream, Columns: []string{"_watermark"}}
	got, _ := decodedRows(t, d, l, marks, 390)
	if !got.Cols[0].Null(0) || got.Cols[0].Null(5) {
		t.Fatal("a watermark from before the first record that was read")
	}

	for _, p := range append(plans, late) {
		d.remove(0, p)
	}
	if len(d.logs) != 0 || d.batches.Len() != 0 || d.size() != 0 {
		t.Fatalf("nobody reads, and %d logs, %d batches, %d bytes are kept", len(d.logs), d.batches.Len(), d.size())
	}
}

func rowsOf(d *record.Delta) (out [][]string) {
	for i := range d.N {
		var row []string
		for c := range d.Cols {
			row = append(row, fmt.Sprint(d.Cols[c].Value(i)))
		}
		out = append(out, row)
	}
	return out
}

// TestDecodedBound reads more than may be kept.
func TestDecodedBound(t *testing.T) {
	l := newMemLog()
	for i := range 200 {
		l.append(ids.Tick(i+1), []string{event(i)})
	}
	d := newDecodedBatches(10_000)
	p := &graph.Log{Stream: streamDef(), ID: testStream, Columns: []string{"k", "n"}}
	d.add(0, p)
	d.add(0, p)
	for range 2 {
		if got, _ := decodedRows(t, d, l, p, 0); got.N != 200 {
			t.Fatalf("%d rows of 200", got.N)
		}
		if d.size() > d.limit || d.batches.Len() == 0 || d.batches.Len() > 40 {
			t.Fatalf("%d batches of %d bytes are kept, the limit is %d", d.batches.Len(), d.size(), d.limit)
		}
	}
}

// Only the table itself is known to have read the originals of compaction's copies.
func TestTableSkipsRedundantCopies(t *testing.T) {
	l := newMemLog()
	l.fill(1, 10)
	l.fill(2, 5).Redundant = true
	l.fill(3, 1)
	for own, want := range map[bool]int{true: 11, false: 16} {
		log := &graph.Log{Stream: streamDef(), ID: testStream, Columns: []string{"n"}, OwnTable: own}
		if rows, _ := decodedRows(t, newDecodedBatches(1<<20), l, log, 0); rows.N != want {
			t.Errorf("OwnTable is %v: %d rows, want %d", own, rows.N, want)
		}
	}
}
