package resource

import (
	"bytes"
	"context"
	"errors"
	"os"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/fault"
)

const (
	mib = 1 << 20

	ann, bob, cy = 1, 2, 3
)

// newGovernor returns a governor with the role cy in the group "small".
func newGovernor(cfg Config, small Limits) *Governor {
	g := NewGovernor(cfg)
	g.Configure(map[string]Limits{"small": small}, map[uint64]Role{ann: {Name: "ann"}, bob: {Name: "bob"}, cy: {Name: "cy", Group: "small"}})
	return g
}

func start(t *testing.T, g *Governor, spec Spec, bytes int64) *Consumer {
	t.Helper()
	c := g.Start(t.Context(), spec)
	t.Cleanup(c.Close)
	if err := c.Grow(bytes, 0); err != nil {
		t.Fatal(err)
	}
	return c
}

func wantError(t *testing.T, err error, reason, text string) {
	t.Helper()
	if !fault.HasReason(err, reason) || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want %s with %q", err, reason, text)
	}
}

func TestLargestViewIsStopped(t *testing.T) {
	g := newGovernor(Config{ViewBytes: 100 * mib}, Limits{})
	var told error
	table := start(t, g, Spec{Protected: true}, 60*mib)
	large := start(t, g, Spec{OnStop: func(err error) { told = err }}, 35*mib)
	large.Assign("large", ann, "")
	small := start(t, g, Spec{}, 10*mib)
	wantError(t, told, ReasonViewMemory, `view "large"`)
	if large.Err() == nil || table.Err() != nil || small.Err() != nil {
		t.Errorf("large: %v, table: %v, small: %v", large.Err(), table.Err(), small.Err())
	}
	// The memory of a stopped view is about to be free, so nobody else has to stop for it.
	if err := small.Grow(20*mib, 0); err != nil {
		t.Error(err)
	}
	wantError(t, small.Grow(20*mib, 0), ReasonViewMemory, "100 MiB")
}

func TestSmallViewsAreNotStopped(t *testing.T) {
	g := newGovernor(Config{ViewBytes: 100 * mib}, Limits{})
	for range 20 {
		start(t, g, Spec{OnStop: func(err error) { t.Error(err) }}, 10*mib)
	}
}

func TestMemoryShare(t *testing.T) {
	g := newGovernor(Config{ViewBytes: 100 * mib, QueryBytes: 100 * mib}, Limits{MemoryPercent: 10})
	outsider := start(t, g, Spec{Kind: Statement, Role: ann}, 50*mib)
	start(t, g, Spec{Kind: Statement, Role: cy, ID: 36}, 8*mib)
	second := start(t, g, Spec{Kind: Statement, Role: cy}, mib)
	wantError(t, second.Grow(2*mib, 0), ReasonQueryMemory, `group "small" need more than 10 MiB of memory in total (memory_share), and the largest is statement 10 of role "cy"`)
	if outsider.Err() != nil {
		t.Error("a statement of another group was stopped")
	}

	view := start(t, g, Spec{}, 0)
	view.Assign("v", ann, "small")
	wantError(t, view.Grow(11*mib, 0), ReasonViewMemory, `resource group "small" is 10 MiB`)
	g.Configure(map[string]Limits{"small": {MemoryPercent: 40}}, nil)
	if got := view.MemoryLimit(); got != 40*mib {
		t.Errorf("the raised limit is %d", got)
	}
}

func TestLargestRoleGivesWay(t *testing.T) {
	g := newGovernor(Config{QueryBytes: 100 * mib}, Limits{})
	first, second := start(t, g, Spec{Kind: Statement, Role: ann}, 60*mib), start(t, g, Spec{Kind: Statement, Role: ann}, 39*mib)
	third := start(t, g, Spec{Kind: Statement, Role: ann}, 0)
	wantError(t, third.Grow(2*mib, 0), ReasonQueryMemory, "--query-memory-total")
	if third.Shrink(2 * mib); first.Err() != nil {
		t.Fatal("a statement displaced one of its own role")
	}
	start(t, g, Spec{Kind: Statement, Role: bob}, 5*mib)
	if wantError(t, first.Stopped(), ReasonQueryMemory, `role "ann" with 60 MiB`); second.Err() != nil {
		t.Error("more statements were stopped than necessary")
	}
}

func TestHeapGuardStopsLargestConsumer(t *testing.T) {
	runtime.GC()
	g := newGovernor(Config{ViewBytes: 1 << 40, QueryBytes: 1 << 40, HeapBytes: readHeap().live + 16*mib, ProcessBytes: -2 * heapSlack}, Limits{})
	c := start(t, g, Spec{Kind: Statement}, 0)
	runtime.KeepAlive(make([]byte, 64*mib))
	if err := c.Grow(8*mib, 8*mib); err != nil {
		t.Fatalf("garbage counted against the limit: %v", err)
	}
	live := make([]byte, 64*mib)
	wantError(t, c.Grow(8*mib, 16*mib), ReasonQueryMemory, "--memory")
	runtime.KeepAlive(live)
}

func TestHeapGuardStopsSmallConsumersOnlyWhenCritical(t *testing.T) {
	runtime.GC()
	limit := readHeap().live + 16*mib
	g := newGovernor(Config{ViewBytes: 1 << 40, QueryBytes: 1 << 40, HeapBytes: limit, ProcessBytes: -2 * heapSlack}, Limits{})
	view, early, late := start(t, g, Spec{}, 0), start(t, g, Spec{Kind: Statement}, 0), start(t, g, Spec{Kind: Statement}, 0)
	check := func(c *Consumer) error {
		g.heap.settled.Store(0)
		return c.Grow(0, heapCheckBytes)
	}
	err := errors.Join(check(early), view.Grow(limit/32, 0))
	defer runtime.KeepAlive(make([]byte, 64*mib))
	if err = errors.Join(err, check(view), check(early)); err != nil {
		t.Fatalf("within twice the slack: %v", err)
	}
	defer runtime.KeepAlive(make([]byte, 32*mib))
	wantError(t, check(view), ReasonViewMemory, "--memory")
	view.Shrink(limit / 32)
	wantError(t, check(early), ReasonQueryMemory, "--memory")
	if err := check(late); err != nil {
		t.Errorf("a statement was blamed for memory that is older than it: %v", err)
	}
}

func TestHeapBorrowsWhatTheProcessDoesNotUse(t *testing.T) {
	_, known := ResidentBytes()
	roomy, full := newGovernor(Config{HeapBytes: 100 * mib, ProcessBytes: 1 << 40}, Limits{}), newGovernor(Config{HeapBytes: 100 * mib, ProcessBytes: -2 * heapSlack}, Limits{})
	for _, c := range []struct {
		g              *Governor
		heap, headroom int64
		want           bool
	}{{full, 100 * mib, 32 * mib, true}, {full, 100 * mib, 33 * mib, false}, {roomy, 100 * mib, 64 * mib, known}, {roomy, 101 * mib, 64 * mib, false}} {
		if got := c.g.fits(c.heap, c.headroom); got != c.want {
			t.Errorf("fits(%d, %d) with a budget of %d is %v", c.heap, c.headroom, c.g.cfg.ProcessBytes, got)
		}
	}
}

// The test's own process stands in for the worker, and the memory of the workers is made up.
func TestWorkersCountAsMemoryOfTheNode(t *testing.T) {
	resident, known := ResidentBytes()
	if !known {
		t.Skip("the system does not report resident memory")
	}
	touched := bytes.Repeat([]byte{1}, 2*heapSlack)
	defer runtime.KeepAlive(touched)
	var workers atomic.Int64
	g := newGovernor(Config{ViewBytes: 1 << 40, QueryBytes: 1 << 40, HeapBytes: 64*mib + readHeap().objects, ProcessBytes: resident + 512*mib,
		WorkerBytes: workers.Load}, Limits{})
	other, caller := start(t, g, Spec{Kind: Statement}, 0), start(t, g, Spec{Kind: Statement}, 0)
	workers.Store(128 * mib)
	if err := other.Grow(32*mib, 32*mib); err != nil {
		t.Fatalf("with enough room: %v", err)
	}

	stop := caller.NewMeter(t.Context()).WatchWorker(os.Getpid(), 128*mib)
	workers.Store(1 << 40)
	<-caller.Done()
	stop()
	if wantError(t, caller.Stopped(), ReasonQueryMemory, "--memory"); other.Err() != nil {
		t.Error("a smaller consumer was stopped for the worker")
	}

	wantError(t, other.Grow(0, 32*mib), ReasonQueryMemory, "--memory")
}

func TestGroupLimitsSessions(t *testing.T) {
	g := newGovernor(Config{}, LimitsOf(map[string]int64{OptionCursors: 1}))
	first, second := start(t, g, Spec{Role: cy}, 0), start(t, g, Spec{Role: cy}, 0)
	if err := errors.Join(first.Enter(Cursors), second.Enter(Statements), start(t, g, Spec{Role: ann}, 0).Enter(Cursors)); err != nil {
		t.Fatal(err)
	}
	wantError(t, second.Enter(Cursors), ReasonGroupLimit, "max_cursors")
	first.Leave(Cursors)
	if err := second.Enter(Cursors); err != nil {
		t.Error(err)
	}
}

func TestSlotsAreSharedAmongRoles(t *testing.T) {
	g := newGovernor(Config{}, Limits{})
	slots := Slots{Limit: 6, Full: func(holder string) error { return errors.New("full" + holder) }}
	var all []*Consumer
	var releases []func()
	fill := func(role uint64) (granted int, err error) {
		for ; ; granted++ {
			c := start(t, g, Spec{Role: role}, 0)
			release, err := slots.Acquire(c)
			if err != nil {
				return granted, err
			}
			all, releases = append(all, c), append(releases, release)
		}
	}
	if n, err := fill(ann); n != 6 || err.Error() != `full, 6 of them for role "ann"` {
		t.Errorf("a role that is alone got %d slots, and then %v", n, err)
	}
	if n, _ := fill(bob); n != 3 || all[2].Err() != nil || all[3].Err() == nil {
		t.Errorf("the second role got %d slots; the oldest three of the first must stay", n)
	}
	if n, _ := fill(cy); n != 2 {
		t.Errorf("the third role got %d slots", n)
	}
	if _, err := slots.Acquire(context.Background()); err == nil {
		t.Error("work without a consumer displaced a client")
	}
	for _, release := range releases {
		release()
	}
	if slots.Used() != 0 {
		t.Errorf("%d slots are still used", slots.Used())
	}
}

// worker is a number of endless tasks of one role.
type worker struct {
	role  uint64
	class Class
	tasks int
}

// compete runs two workers on one processor for ten simulated seconds, and returns the first one's part of the time.
func compete(t *testing.T, small Limits, a, b worker) (part float64) {
	synctest.Test(t, func(t *testing.T) {
		g := newGovernor(Config{Processors: 1}, small)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		var consumers [2][]*Consumer
		for i, w := range []worker{a, b} {
			for range w.tasks {
				c := g.Start(ctx, Spec{Kind: Statement, Role: w.role})
				consumers[i] = append(consumers[i], c)
				go func() {
					m := c.NewMeter(c)
					m.Begin(w.class)
					defer m.End()
					for c.Err() == nil && m.Check() == nil {
						time.Sleep(time.Millisecond)
					}
				}()
			}
		}
		time.Sleep(11 * time.Second)
		var used [2]float64
		for i, list := range consumers {
			for _, c := range list {
				used[i] += c.Usage().CPU.Seconds()
			}
		}
		part = used[0] / (used[0] + used[1])
	})
	return part
}

func TestDivisionOfCPU(t *testing.T) {
	for name, c := range map[string]struct {
		weight int64
		a, b   worker
		want   float64
	}{
		"equal roles":              {a: worker{ann, AdHoc, 1}, b: worker{bob, AdHoc, 1}, want: 0.5},
		"weights":                  {weight: 50, a: worker{ann, AdHoc, 1}, b: worker{cy, AdHoc, 1}, want: 0.67},
		"live before ad hoc":       {a: worker{ann, Live, 1}, b: worker{ann, AdHoc, 1}, want: 0.67},
		"ad hoc before backfills":  {a: worker{ann, AdHoc, 1}, b: worker{ann, Backfill, 1}, want: 0.8},
		"a low weight, many tasks": {weight: 10, a: worker{ann, AdHoc, 1}, b: worker{cy, AdHoc, 8}, want: 0.91},
		"many statements":          {a: worker{ann, AdHoc, 1}, b: worker{bob, AdHoc, 16}, want: 0.5},
	} {
		if got := compete(t, Limits{CPUWeight: c.weight}, c.a, c.b); got < c.want-0.07 || got > c.want+0.07 {
			t.Errorf("%s: the first got %.2f of the time, want %.2f", name, got, c.want)
		}
	}
}

func TestBlockedTaskLosesItsTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGovernor(Config{Processors: 1}, Limits{})
		work := func(role uint64) time.Duration {
			c, began := start(t, g, Spec{Role: role}, 0), time.Now()
			m := c.NewMeter(c)
			m.Begin(AdHoc)
			for range 100 {
				time.Sleep(time.Millisecond)
				if err := m.Check(); err != nil {
					t.Fatal(err)
				}
			}
			return time.Since(began)
		}
		if took := work(ann); took != 100*time.Millisecond {
			t.Errorf("a consumer that runs alone took %v", took)
		}
		if took := work(bob); took <= 100*time.Millisecond || took > 100*time.Millisecond+2*blockedAfter {
			t.Errorf("beside a task that holds its turn and does nothing, a consumer took %v", took)
		}
	})
}
