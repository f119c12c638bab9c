package source

import (
	"fmt"
	"log/slog"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/leaks"
	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/internal/ticks"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/plan"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/views/closedticks"
	"github.com/millrace/millrace/views/graph"
	"github.com/millrace/millrace/views/memory"
	"github.com/millrace/millrace/views/progress"
	"github.com/millrace/millrace/views/scheduler"
	"github.com/millrace/millrace/views/shuffle"
)

func TestMain(m *testing.M) { leaks.Main(m) }

const testStream = 7

func streamDef() *streamv1.Stream {
	return &streamv1.Stream{
		Id: testStream, Name: "s", Format: "json", WatermarkColumn: "ts", WatermarkDelayUs: 1000,
		Columns: []*millracev1.Column{{Name: "k", Type: "text"}, {Name: "n", Type: "bigint"}, {Name: "ts", Type: "timestamptz"}},
	}
}

func event(n int) string { return fmt.Sprintf(`{"k":"k%d","n":%d,"ts":%d}`, n%7, n, n*1000) }

// memLog is one partition of a stream, for one goroutine.
type memLog struct {
	batches []logformat.Batch
	end     ids.Offset
	raws    map[ids.Offset]int // how often each batch was decoded
}

func newMemLog() *memLog { return &memLog{raws: map[ids.Offset]int{}} }

func (l *memLog) append(tick ids.Tick, records []string) *logformat.Batch {
	var b formats.BatchBuilder
	for _, r := range records {
		b.Add(nil, false, []byte(r))
	}
	base := l.end
	l.end += ids.Offset(len(records))
	l.batches = append(l.batches, logformat.Batch{BaseOffset: base, Count: uint32(len(records)), Tick: tick, Rebuild: func() ([]byte, error) {
		l.raws[base]++
		return b.Payload(), nil
	}})
	return &l.batches[len(l.batches)-1]
}

// fill appends a batch whose column n equals the offset.
func (l *memLog) fill(tick ids.Tick, count int) *logformat.Batch {
	records := make([]string, count)
	for i := range records {
		records[i] = event(int(l.end) + i)
	}
	return l.append(tick, records)
}

func (l *memLog) Read(c *logformat.Cursor, fn func(*logformat.Batch) (bool, error)) error {
	for _, b := range l.batches {
		if b.BaseOffset+ids.Offset(b.Count) > c.Next && b.BaseOffset < c.To && b.Tick <= c.MaxTick {
			if more, err := fn(&b); err != nil || !more {
				return err
			}
		}
	}
	return nil
}

func (l *memLog) End(ids.PartitionID, ids.StreamID) (start, end ids.Offset, err error) {
	return 0, l.end, nil
}

func (l *memLog) Stable(ids.PartitionID, ids.StreamID) (ids.Offset, error) { return l.end, nil }

func (l *memLog) Start(ids.PartitionID, ids.StreamID) (ids.Offset, ids.StreamID, error) {
	return 0, 0, nil
}

// healthyView is an Owner that fails the test instead of the view.
type healthyView struct{ t *testing.T }

func (healthyView) Failed() bool                 { return false }
func (healthyView) Worked()                      {}
func (healthyView) Watched() bool                { return true }
func (v healthyView) Fail(_ ids.Tick, err error) { v.t.Errorf("the view has failed: %v", err) }
func (v healthyView) Restart()                   { v.t.Error("the view was restarted") }

// newTestSource returns a source of the column n. Its scheduler has no workers, so it runs only in readTo.
func newTestSource(t *testing.T, logs LogReader, created ids.Tick) *Source {
	schema := record.Schema{{Name: "n", Type: record.BigInt}}
	v := &graph.View{ID: 100, Origin: 100, Name: "v", Created: created, Partitions: 1, Slots: graph.Slots{0}}
	v.Sources = []*graph.Source{{
		View: v, Slots: v.Slots, Log: &graph.Log{Stream: streamDef(), ID: testStream, Columns: []string{"n"}}, Schema: schema, Consumers: []*graph.Input{{Span: 1}},
		Ops: []plan.Op{
			{Kind: plan.OpScan, Schema: schema, Scan: &plan.Scan{Kind: plan.ScanStream, Object: testStream, Columns: []string{"n"}}},
			{Kind: plan.OpProject, Inputs: []int{0}, Schema: schema, Project: &plan.Project{Exprs: []plan.Expr{{Kind: plan.ExprCol, Type: record.BigInt}}}},
		},
	}}
	closed := closedticks.NewTracker()
	closed.Resize(1)
	budget := memory.NewBudget(resource.NewGovernor(resource.Config{ViewBytes: 1 << 30}), 1<<20)
	tiered, _ := logs.(TieredLogs)
	host := NewHost(Config{ChunkBytes: 1000}, Deps{
		Logs: logs, Tiered: tiered, Scheduler: scheduler.New(nil), Closed: closed, Memory: budget, Logger: slog.New(slog.DiscardHandler),
	})
	s := host.NewSet(v, healthyView{t}, Mode{Tasks: &scheduler.Group{}, Usage: budget.NewView(t.Context(), resource.Spec{}, nil)}).NewSource(v.Sources[0], 0, 1, nil)
	t.Cleanup(func() { s.Stop("the test has ended") })
	return s
}

// readTo closes a tick and runs the source until it has no more work.
func readTo(s *Source, tick ids.Tick) {
	s.host.deps.Closed.CloseLocal(ticks.Closing{Epoch: 1, Tick: tick})
	for s.Run() {
	}
}

// collector records what a reader receives.
type collector struct {
	t     *testing.T
	rows  []int64
	steps []*shuffle.Step
}

func collect(t *testing.T, s *Source, from progress.Position) *collector {
	c := &collector{t: t}
	r := s.NewReader(Request{Targets: []ids.Slot{0}, Position: from, Window: 1 << 30}, func(st *shuffle.Step, _ int64) {
		for _, p := range st.Parts {
			c.rows = append(c.rows, p.Rows(&record.Delta{}).Cols[0].Ints...)
		}
		c.steps = append(c.steps, st)
	}, func(Refusal) {})
	if err := r.Attach(); err != nil {
		t.Fatal(err)
	}
	return c
}

// expect checks that exactly the records of a range of offsets have arrived, in order.
func (c *collector) expect(from, to int64) {
	c.t.Helper()
	var want []int64
	for n := from; n < to; n++ {
		want = append(want, n)
	}
	if !slices.Equal(c.rows, want) {
		c.t.Fatalf("got the records %v, want [%d, %d)", c.rows, from, to)
	}
}

// TestGivenUpChunk: a source that is about to stop abandons its chunk. If it runs once more, it must read that chunk again.
func TestGivenUpChunk(t *testing.T) {
	l := newMemLog()
	s := newTestSource(t, l, 1)
	c := collect(t, s, progress.Position{})
	l.fill(2, 20)
	readTo(s, 2)
	s.ended.Store(true)
	l.fill(3, 20)
	readTo(s, 3)
	c.expect(0, 20)
	s.ended.Store(false)
	l.fill(4, 20)
	readTo(s, 4)
	c.expect(0, 60)
}

// emptiedLog is a log whose first 40 records were removed before the object with the ID since was created.
type emptiedLog struct {
	*memLog
	since ids.StreamID
}

func (l emptiedLog) Start(ids.PartitionID, ids.StreamID) (ids.Offset, ids.StreamID, error) {
	return 40, l.since, nil
}

// TestReaderWithoutOffset: a target that found the log empty has a tick but no offset. It lacks nothing, unless records were removed since.
func TestReaderWithoutOffset(t *testing.T) {
	for since, last := range map[ids.StreamID]int64{100: 60, 101: 40} {
		l := emptiedLog{newMemLog(), since}
		l.end = 40
		s := newTestSource(t, l, 1)
		c := collect(t, s, progress.Position{Through: 5})
		l.fill(6, 20)
		readTo(s, 6)
		c.expect(40, last)
	}
}

// TestBulkTransaction: a backfill reads a bulk transaction in place. A live scan spreads it over sub-ticks, and can resume at any of them.
func TestBulkTransaction(t *testing.T) {
	const begin, commit = 10 * progress.TickStep, 20 * progress.TickStep
	l := newMemLog()
	for range 10 {
		b := l.fill(begin, 20)
		b.Transactional, b.ProducerID = true, logformat.BulkID(9)
	}
	marker := l.fill(commit, 1)
	marker.Transactional, marker.Control, marker.Committed, marker.ProducerID = true, true, true, logformat.BulkID(9)
	read := func(created ids.Tick, from progress.Position) *collector {
		s := newTestSource(t, l, created)
		c := collect(t, s, from)
		readTo(s, commit)
		return c
	}
	read(commit, progress.Position{}).expect(0, 200)
	for _, created := range []ids.Tick{1, begin} {
		c := read(created, progress.Position{})
		c.expect(0, 200)
		last, sent := ids.Tick(commit-progress.TickStep), int64(0)
		for _, st := range c.steps {
			if len(st.Parts) == 0 {
				continue
			}
			if st.Tick <= last || st.Tick > commit || st.Parts[0].Len() != 20 {
				t.Fatalf("%d rows at tick %d follow tick %d", st.Parts[0].Len(), st.Tick, last)
			}
			last, sent = st.Tick, sent+20
			read(created, st.Position).expect(sent, 200)
		}
	}
}
