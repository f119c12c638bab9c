package source

import (
	"testing"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/views/graph"
	"github.com/millrace/millrace/views/progress"
)

// TestProgressOverView: a view over another one tells how many of that one's rows it has read, and is at nothing while these aren't there.
func TestProgressOverView(t *testing.T) {
	s := &Source{plan: &graph.Source{InputView: 100}, up: struct{ Upstream }{}, view: &graph.View{Created: 10}, readers: []*Reader{{}}}
	want := func(share float64) {
		t.Helper()
		if got := BackfillProgress([]*Source{s}); got != share {
			t.Errorf("progress %v, want %v", got, share)
		}
	}
	want(0)
	s.baseRows.Add(400)
	s.baseRead.Add(100)
	want(.25)
	s.readers[0].pos.Through = 10
	want(1)
}

// TestHistoryJoined: readers at different offsets of a backfill share one scan from where they meet.
func TestHistoryJoined(t *testing.T) {
	l := newMemLog()
	for tick := range ids.Tick(100) {
		l.fill(tick+1, 20)
	}
	s := newTestSource(t, l, 1000)
	readers := map[int64]*collector{}
	for _, at := range []int64{1200, 0, 620} {
		readers[at] = collect(t, s, progress.Position{Offset: ids.Offset(at)})
	}
	readTo(s, 100)
	for at, c := range readers {
		c.expect(at, 2000)
	}
	for at, n := range l.raws {
		if n != 1 {
			t.Errorf("the batch at offset %d was decoded %d times", at, n)
		}
	}
}

// archivedLog has only the batches below fetched in memory.
type archivedLog struct {
	*memLog
	fetched ids.Offset
	wake    func()
}

func (l *archivedLog) LocalStart(ids.PartitionID, ids.StreamID) ids.Offset { return l.end }

func (l *archivedLog) Prefetch(_ ids.PartitionID, _ ids.StreamID, from ids.Offset, wake func(), fn func(base, end ids.Offset, bytes int) bool) bool {
	l.wake = wake
	for _, b := range l.batches {
		if b.BaseOffset >= l.fetched {
			return false
		}
		if b.BaseOffset >= from && !fn(b.BaseOffset, b.BaseOffset+ids.Offset(b.Count), 300) {
			break
		}
	}
	return true
}

// TestArchivedBackfill: a backfill never reads a batch for which it would have to wait.
func TestArchivedBackfill(t *testing.T) {
	l := &archivedLog{memLog: newMemLog()}
	for tick := range ids.Tick(20) {
		l.fill(tick+1, 10)
	}
	s := newTestSource(t, l, 20)
	c := collect(t, s, progress.Position{})
	readTo(s, 20)
	for ; l.fetched <= l.end; l.fetched += 50 {
		for steps := -1; steps < len(c.steps); {
			steps = len(c.steps)
			l.wake()
			readTo(s, 20)
		}
		if l.fetched < l.end {
			c.expect(0, max(0, int64(l.fetched)-10)) // a chunk must see the batch after its end
		}
	}
	c.expect(0, 200)
}
