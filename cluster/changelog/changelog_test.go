package changelog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/views"
)

// fakeView has the rows of (k, n) at each tick, and forgets old changes. stop is called in the midst of a subscription.
type fakeView struct {
	states []map[string]int64 // by tick - 1
	floor  ids.Tick           // changes up to here are forgotten
	caught func()             // all ticks were handed over
}

var columns = record.Schema{{Name: "k", Type: record.Text}, {Name: "n", Type: record.BigInt}}

func (v *fakeView) state(t ids.Tick) map[string]int64 {
	if t == 0 {
		return nil
	}
	return v.states[t-1]
}

func row(d *record.Delta, k string, n, w int64) {
	d.Cols[0].AppendBytes([]byte(k))
	d.Cols[1].AppendInt(n)
	d.Weights = append(d.Weights, w)
	d.N++
}

func (v *fakeView) Subscribe(ctx context.Context, _ ids.StreamID, _ []ids.PartitionID, after ids.Tick, fn func(ids.Tick, *record.Delta) error) error {
	if after < v.floor {
		return fault.New(fault.NotFound, "gone").WithReason(views.ReasonTickNotRetained)
	}
	for t := after + 1; int(t) <= len(v.states); t++ {
		d := record.NewDelta(columns, 0)
		was, is := v.state(t-1), v.state(t)
		for _, k := range slices.Sorted(maps.Keys(is)) {
			if n, there := was[k]; !there || n != is[k] {
				row(d, k, is[k], 1)
			}
		}
		for _, k := range slices.Sorted(maps.Keys(was)) {
			if n, there := is[k]; !there || n != was[k] {
				row(d, k, was[k], -1)
			}
		}
		if err := fn(t, d); err != nil {
			return err
		}
	}
	v.caught()
	<-ctx.Done()
	return ctx.Err()
}

func (v *fakeView) BeginRead(context.Context, ids.StreamID, []ids.PartitionID, ids.Tick) ([]ids.Tick, error) {
	return []ids.Tick{ids.Tick(len(v.states))}, nil
}

func (v *fakeView) Read(_ context.Context, _ ids.StreamID, _ ids.PartitionID, t ids.Tick, _ []record.Value, fn func(*record.Delta) error) error {
	d := record.NewDelta(columns, 0)
	for k, n := range v.state(t) {
		row(d, k, n, 1)
	}
	return fn(d)
}

// fakeLog keeps batches; a lossy one fails now and then, with the batch appended or not.
type fakeLog struct {
	batches []logformat.Batch
	lossy   *rand.Rand
}

func (l *fakeLog) end() ids.Offset {
	if len(l.batches) == 0 {
		return 0
	}
	b := l.batches[len(l.batches)-1]
	return b.BaseOffset + ids.Offset(b.Count)
}

func (l *fakeLog) End(ids.PartitionID, ids.StreamID) (replica.LogEnd, error) {
	return replica.LogEnd{End: l.end(), Established: true}, nil
}

func (l *fakeLog) Read(cursor *logformat.Cursor, fn func(*logformat.Batch) (bool, error)) error {
	from := cursor.Next
	for _, b := range slices.Clone(l.batches) {
		if b.BaseOffset+ids.Offset(b.Count) > from {
			if more, err := fn(&b); !more || err != nil {
				return err
			}
		}
	}
	return nil
}

func (l *fakeLog) AppendRecords(b partition.RecordBatch, done func(replica.AppendResult, error)) {
	fate := l.lossy.IntN(20)
	if fate == 0 {
		done(replica.AppendResult{}, fault.New(fault.Unavailable, "lost"))
		return
	}
	head, err := recordbatch.ParseHead(b.Body)
	if err != nil || head.BaseSequence != int32(l.end()) {
		done(replica.AppendResult{}, fault.New(fault.Conflict, "sequence %d at %d: %v", head.BaseSequence, l.end(), err))
		return
	}
	base := l.end()
	l.batches = append(l.batches, logformat.Batch{BaseOffset: base, Count: uint32(head.LastOffsetDelta) + 1, Payload: b.Body})
	if fate == 1 {
		err = fault.New(fault.Unavailable, "the answer was lost")
	}
	done(replica.AppendResult{BaseOffset: base, Count: uint32(head.LastOffsetDelta) + 1}, err)
}

// TestChangelog lets a view change at random while its log is written by one follower after the other, some of which fail. In the end the
// last record of each key is its row, and ticks come in order, each whole. Now and then another view, whose rows were others all along, takes its place.
func TestChangelog(t *testing.T) {
	defer func(n int) { knownKeys = n }(knownKeys)
	for seed := range uint64(50) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		knownKeys = []int{3, 1000}[seed%2]
		log, view := &fakeLog{lossy: rnd}, &fakeView{}
		w := New(view, log, slog.New(slog.DiscardHandler))
		from, at := Source{Name: "v", Columns: columns, Plan: &plan.Plan{Key: []int{0}}}, Place{View: 1}
		for range 30 {
			for range 1 + rnd.IntN(3) {
				next := maps.Clone(view.state(ids.Tick(len(view.states))))
				if next == nil {
					next = map[string]int64{}
				}
				for range rnd.IntN(4) {
					if k := fmt.Sprint("k", rnd.IntN(20)); rnd.IntN(3) == 0 {
						delete(next, k)
					} else {
						next[k] = rnd.Int64N(5)
					}
				}
				view.states = append(view.states, next)
			}
			if rnd.IntN(3) == 0 {
				view.floor = ids.Tick(rnd.IntN(len(view.states) + 1))
			}
			if rnd.IntN(10) == 0 {
				at.View++
				for i := range view.states {
					view.states[i] = map[string]int64{fmt.Sprint("k", rnd.IntN(20)): rnd.Int64N(5)}
				}
			}
			for done := false; !done; {
				ctx, stop := context.WithCancel(context.Background())
				view.caught = func() { done = true; stop() }
				f := &follower{Writer: w, at: at, rows: newRows(from)}
				if err := f.follow(ctx); err != nil && !fault.Retryable(err) && ctx.Err() == nil {
					t.Fatalf("seed %d: %v", seed, err)
				}
				stop()
			}
			checkLog(t, seed, log, view)
		}
	}
}

// TestRepairWritesRowsOnce repairs the log of a view without a key in several passes. A pass must not repeat the rows that an earlier one has buffered.
func TestRepairWritesRowsOnce(t *testing.T) {
	defer func(n int) { knownKeys = n }(knownKeys)
	knownKeys = 3
	for seed := range uint64(50) {
		log, view, rows := &fakeLog{lossy: rand.New(rand.NewPCG(seed, 1))}, &fakeView{}, map[string]int64{}
		w := New(view, log, slog.New(slog.DiscardHandler))
		for range 3 {
			for range 10 {
				rows[fmt.Sprint("k", len(rows))] = 1
			}
			view.states = append(view.states, maps.Clone(rows))
			view.floor = ids.Tick(len(view.states))
			for done := false; !done; {
				ctx, stop := context.WithCancel(t.Context())
				view.caught = func() { done = true; stop() }
				f := &follower{Writer: w, at: Place{View: 1}, rows: newRows(Source{Columns: columns, Plan: &plan.Plan{}})}
				if err := f.follow(ctx); !done && !fault.Retryable(err) {
					t.Fatalf("seed %d: %v", seed, err)
				}
				stop()
			}
			if int(log.end()) != len(rows) {
				t.Fatalf("seed %d: the log has %d records for %d rows", seed, log.end(), len(rows))
			}
		}
	}
}

// expiringView loses one tick after it has returned that tick's rows.
type expiringView struct {
	*fakeView
	expires ids.Tick
}

func (v expiringView) Read(ctx context.Context, id ids.StreamID, p ids.PartitionID, t ids.Tick, key []record.Value, fn func(*record.Delta) error) error {
	if err := v.fakeView.Read(ctx, id, p, t, key, fn); err != nil || t != v.expires {
		return err
	}
	return fault.New(fault.NotFound, "gone").WithReason(views.ReasonTickNotRetained)
}

// The repair at a recent tick must not repeat the rows that a failed repair at an exact tick has buffered.
func TestFailedRepairLeavesNoRecords(t *testing.T) {
	ctx, stop := context.WithCancel(t.Context())
	view := &fakeView{states: []map[string]int64{{"a": 1, "b": 1}, {"a": 1, "b": 1, "c": 1}}, caught: stop}
	log := &fakeLog{lossy: rand.New(rand.NewPCG(1, 1))}
	w := New(expiringView{view, 1}, log, slog.New(slog.DiscardHandler))
	f := &follower{Writer: w, at: Place{View: 1}, rows: newRows(Source{Columns: columns, Plan: &plan.Plan{}})}
	if err := Resume(ctx, f, Position{Tick: 1}); !errors.Is(err, context.Canceled) || log.end() != 3 {
		t.Errorf("the log has %d records for 3 rows: %v", log.end(), err)
	}
}

func checkLog(t *testing.T, seed uint64, log *fakeLog, view *fakeView) {
	t.Helper()
	rows, last := map[string]string{}, ""
	for _, b := range log.batches {
		it, err := recordbatch.Open(b.Payload, nil)
		if err != nil {
			t.Fatal(err)
		}
		for it.Next() {
			last = ""
			for name := range it.Headers.All() {
				last += string(name) + " "
			}
			if rows[string(it.Key)] = string(it.Value); it.Value == nil {
				delete(rows, string(it.Key))
			}
		}
		if it.Err() != nil {
			t.Fatal(it.Err())
		}
	}
	want := map[string]string{}
	for k, n := range view.state(ids.Tick(len(view.states))) {
		want[k] = fmt.Sprintf(`{"k":%q,"n":%d}`, k, n)
	}
	if !maps.Equal(rows, want) {
		t.Fatalf("seed %d, tick %d: the log says %v, the view %v", seed, len(view.states), rows, want)
	}
	if len(log.batches) > 0 && last != "tick last " {
		t.Fatalf("seed %d: the last record has the headers %s", seed, last)
	}
}

// TestComputedColumns: a column that was made for an index isn't in the records.
func TestComputedColumns(t *testing.T) {
	all := record.Schema{{Name: record.ComputedName("1"), Type: record.Text}, {Name: "k", Type: record.Text}, {Name: "n", Type: record.BigInt}}
	d := record.NewDelta(all, 1)
	d.Cols[0].AppendBytes([]byte("a"))
	d.Cols[1].AppendBytes([]byte("A"))
	d.Cols[2].AppendInt(7)
	d.N = 1
	r := newRows(Source{Columns: all, Plan: &plan.Plan{Key: []int{1}}})
	value, err := r.appendValue(nil, d, 0)
	if key := string(r.appendKey(nil, d, 0)); err != nil || key != "A" || string(value) != `{"k":"A","n":7}` {
		t.Errorf("%s: %s, %v", key, value, err)
	}
}
