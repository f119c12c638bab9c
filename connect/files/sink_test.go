package files

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/record"
)

var sinkColumns = record.Schema{{Name: "id", Type: record.BigInt}, {Name: "v", Type: record.Text}}

func sinkSpec(t testing.TB, key []int, options map[string]string) connect.SinkSpec {
	t.Helper()
	if options["path"] == "" {
		options["path"] = "out"
	}
	o, err := connect.ParseOptions(SinkOptions, options)
	if err != nil {
		t.Fatal(err)
	}
	return connect.SinkSpec{ID: "c/1", Name: "s", Epoch: 1, Options: o, Columns: sinkColumns, Key: key, Log: slog.New(slog.DiscardHandler)}
}

func commitOf(changes []connect.Change, previous, tick uint64, whole bool) *connect.Commit {
	return &connect.Commit{Tick: tick, Previous: previous, Whole: whole, Changes: iter.Seq2[*connect.Change, error](func(yield func(*connect.Change, error) bool) {
		for i := range changes {
			if !yield(&changes[i], nil) {
				return
			}
		}
	}), Refuse: func(_ *connect.Change, reason error) error { return fmt.Errorf("refused: %w", reason) }}
}

func change(tick uint64, id int64, v string, gone bool) connect.Change {
	c := connect.Change{Tick: tick, Delete: gone, Row: []record.Value{{Type: record.BigInt, Int: id}, {Type: record.Text, Bytes: []byte(v)}}}
	if gone {
		c.Row[1] = record.Value{Type: record.Text, Null: true}
	}
	return c
}

// rowsIn returns the JSON lines of all files, by their names.
func rowsIn(t testing.TB, m *memory) (rows []map[string]any, files int) {
	t.Helper()
	for _, name := range m.names() {
		if strings.Contains(name, journalFolder) {
			continue
		}
		files++
		r, err := gzip.NewReader(bytes.NewReader(m.files[name]))
		if err != nil {
			t.Fatal(name, err)
		}
		for d := json.NewDecoder(r); ; {
			row := map[string]any{}
			if err := d.Decode(&row); err == io.EOF {
				break
			} else if err != nil {
				t.Fatal(name, err)
			}
			rows = append(rows, row)
		}
	}
	return rows, files
}

// TestSinkOnce kills writers at any call to the store: in the end the files have each row once, and for a view whose rows change, its rows.
func TestSinkOnce(t *testing.T) {
	const ticks = 60
	for _, keyed := range []bool{false, true} {
		for seed := range uint64(50) {
			random := rand.New(rand.NewPCG(seed, 1))
			var changes []connect.Change
			want := map[int64]string{}
			start := uint64(time.Now().Add(-time.Hour).UnixMicro())
			for tick := start + 1; tick <= start+ticks; tick++ {
				id := int64(tick - start)
				if keyed {
					id = random.Int64N(9)
				}
				gone := keyed && want[id] != "" && random.IntN(3) == 0
				changes = append(changes, change(tick, id, fmt.Sprint(tick), gone))
				if want[id] = fmt.Sprint(tick); gone {
					delete(want, id)
				}
			}
			m := newMemory()
			var key []int
			if keyed {
				key = []int{0}
			}
			for epoch := int64(1); ; epoch++ {
				if m.left = random.IntN(40); epoch > 20 {
					m.left = -1
				}
				if writeAll(t, m, sinkSpec(t, key, map[string]string{"format": "json", "size": "150B"}), epoch, changes, start, random) == nil {
					break
				}
			}
			m.left = -1
			got := map[int64]string{}
			rows, _ := rowsIn(t, m)
			if keyed { // files sort by tick, and so do the rows of a key
				slices.SortStableFunc(rows, func(a, b map[string]any) int { return int(a["_tick"].(float64) - b["_tick"].(float64)) })
			}
			for _, row := range rows {
				id, v := int64(row["id"].(float64)), fmt.Sprint(row["v"])
				if !keyed && got[id] != "" {
					t.Fatalf("seed %d: row %d is there twice: %v", seed, id, m.names())
				}
				if got[id] = v; row["_op"] == "delete" {
					delete(got, id)
				}
			}
			if !maps.Equal(got, want) {
				t.Fatalf("seed %d, keyed %t: %v, want %v", seed, keyed, got, want)
			}
		}
	}
}

// writeAll is a node: it goes on where the sink is, by commits of any length, until all is durable.
func writeAll(t testing.TB, m *memory, spec connect.SinkSpec, epoch int64, changes []connect.Change, start uint64, random *rand.Rand) error {
	ctx := context.Background()
	spec.Epoch = epoch
	opened, err := OpenSink(ctx, spec, m.open)
	if err != nil {
		t.Fatal(err)
	}
	s := opened.(connect.Gatherer)
	defer s.Close()
	at, kept, err := s.Position(ctx)
	if err != nil {
		return err
	}
	if !kept {
		t.Fatal("the files tell no position")
	}
	end := changes[len(changes)-1].Tick
	whole := at == 0
	for tick := max(at, start); tick < end; {
		next := min(tick+1+random.Uint64N(20), end)
		var part []connect.Change
		for _, c := range changes {
			if (whole || c.Tick > tick) && c.Tick <= next {
				if len(spec.Key) > 0 { // the net change of a key
					part = slices.DeleteFunc(part, func(o connect.Change) bool { return o.Row[0].Int == c.Row[0].Int })
				}
				part = append(part, c)
			}
		}
		if whole {
			part = slices.DeleteFunc(part, func(c connect.Change) bool { return c.Delete })
		}
		if err := s.Write(ctx, commitOf(part, at, next, whole)); err != nil {
			return err
		}
		whole = false
		if at, err = s.Flush(ctx); err != nil {
			return err
		}
		tick = next
	}
	s.(*sink).now = func() time.Time { return time.Now().Add(time.Hour) }
	at, err = s.Flush(ctx)
	if err == nil && at != end {
		t.Fatalf("durable up to %d, not %d", at, end)
	}
	return err
}

// TestSinkAge: five rows and then silence are a file after the age, and a trickle makes few.
func TestSinkAge(t *testing.T) {
	ctx := context.Background()
	m := newMemory()
	opened, err := OpenSink(ctx, sinkSpec(t, nil, map[string]string{"format": "json", "age": "10 minutes"}), m.open)
	if err != nil {
		t.Fatal(err)
	}
	s := opened.(*sink)
	begin := time.Now()
	now := begin
	s.now = func() time.Time { return now }
	tick := func() uint64 { return uint64(now.UnixMicro()) }
	if _, _, err := s.Position(ctx); err != nil {
		t.Fatal(err)
	}
	if err := s.Write(ctx, commitOf(nil, 0, tick(), true)); err != nil {
		t.Fatal(err)
	}
	for range 3600 { // a row a second for an hour
		now = now.Add(time.Second)
		if err := s.Write(ctx, commitOf([]connect.Change{change(tick(), 1, "x", false)}, 1, tick(), false)); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Flush(ctx); err != nil {
			t.Fatal(err)
		}
	}
	last := tick()
	for range 601 {
		now = now.Add(time.Second)
		if _, err := s.Flush(ctx); err != nil {
			t.Fatal(err)
		}
	}
	rows, files := rowsIn(t, m)
	if len(rows) != 3600 || files < 6 || files > 7 {
		t.Errorf("%d rows in %d files", len(rows), files)
	}
	if at, err := s.Flush(ctx); at != last || err != nil {
		t.Errorf("durable up to %d, not %d: %v", at, last, err)
	}
}

// TestSinkFenced: an older writer that wakes up writes nothing more.
func TestSinkFenced(t *testing.T) {
	ctx := context.Background()
	m := newMemory()
	spec := sinkSpec(t, nil, map[string]string{"format": "json", "size": "1B"})
	old, err := OpenSink(ctx, spec, m.open)
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := old.Position(ctx); err != nil {
		t.Fatal(err)
	}
	spec.Epoch = 2
	young, err := OpenSink(ctx, spec, m.open)
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := young.Position(ctx); err != nil {
		t.Fatal(err)
	}
	first := []connect.Change{change(5, 1, "x", false)}
	if err := old.Write(ctx, commitOf(first, 0, 5, true)); !connect.IsOutage(err) {
		t.Errorf("an older writer wrote: %v", err)
	}
	if err := young.Write(ctx, commitOf(first, 0, 6, true)); err != nil {
		t.Error(err)
	}
	if rows, _ := rowsIn(t, m); len(rows) != 1 {
		t.Errorf("%d rows", len(rows))
	}
}

// BenchmarkSink writes rows of five columns, of which a commit has 10,000.
func BenchmarkSink(b *testing.B) {
	for _, format := range []string{"json", "csv", "parquet", "iceberg"} {
		b.Run(format, func(b *testing.B) {
			ctx := context.Background()
			m := newMemory()
			spec := sinkSpec(b, nil, map[string]string{"format": format})
			spec.Columns = record.Schema{{Name: "id", Type: record.BigInt}, {Name: "page", Type: record.Text}, {Name: "user", Type: record.Text}, {Name: "ms", Type: record.Double}, {Name: "at", Type: record.TimestampTZ}}
			s, err := OpenSink(ctx, spec, m.open)
			if err != nil {
				b.Fatal(err)
			}
			if _, _, err := s.Position(ctx); err != nil {
				b.Fatal(err)
			}
			rows := make([]connect.Change, 10_000)
			for i := range rows {
				rows[i].Row = []record.Value{{Type: record.BigInt, Int: int64(i)}, {Type: record.Text, Bytes: fmt.Appendf(nil, "/page/%d", i%100)},
					{Type: record.Text, Bytes: fmt.Appendf(nil, "user%d", i*7919%1000)}, {Type: record.Double, Float: float64(i) / 8}, {Type: record.TimestampTZ, Int: int64(i) * 1e6}}
			}
			tick, n := uint64(time.Now().UnixMicro()), 0
			for b.Loop() {
				tick++
				for i := range rows {
					rows[i].Tick = tick
				}
				if err := s.Write(ctx, commitOf(rows, tick-1, tick, false)); err != nil {
					b.Fatal(err)
				}
				n += len(rows)
			}
			b.ReportMetric(float64(n)/b.Elapsed().Seconds(), "rows/s")
		})
	}
}

func TestOptionsOfOtherFormats(t *testing.T) {
	for format, warns := range map[string]bool{"json": true, "iceberg": false} {
		for _, option := range []string{"keep_snapshots", "compact", "round_numeric"} {
			if got := sinkSpec(t, nil, map[string]string{"format": format}).Options.Warning(option); (got != "") != warns {
				t.Errorf("%s with %s: %q", option, format, got)
			}
		}
	}
}
