package panels

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

const (
	// inputTimeout is how long a frame waits for a relation to become readable, before it goes ahead without the panels that read it.
	inputTimeout = 3 * time.Second
	// panelTimeout bounds one query, and timeoutPause is how long a query that exceeded it is not run again.
	panelTimeout = 10 * time.Second
	timeoutPause = 5 * time.Minute
	// frameTimeout is the time after which no further query of a frame starts. It is less than the history that views keep by default.
	frameTimeout = 30 * time.Second
	// maxReuse bounds how long the result of unchanged inputs is reused.
	maxReuse = time.Minute
)

var (
	errEnough       = errors.New("the panel has enough rows")
	errPanelTimeout = fault.SQL(fault.Deadline, "57014", "the query took longer than %v, and is paused for %.0f minutes; create a materialized view for it, and let the panel read that view",
		panelTimeout, timeoutPause.Minutes())
	errFrameTimeout = fault.SQL(fault.Deadline, "57014", "the query did not run, because the panels before it took longer than %v; let those read materialized views", frameTimeout)
)

// Frame is the results of all panels of a dashboard at one tick. It is immutable.
type Frame struct {
	Tick     ids.Tick // 0 if no tick could be read; all results are errors then
	Window   Window
	Results  []*Result // in the order of the panels
	Due      time.Time // of the next frame
	Interval time.Duration
	Queries  int // how many panels were evaluated; the others failed or kept their results
	// Costliest names the most expensive panel, if the cost has made Interval longer than the dashboard's refresh option.
	Costliest string

	index   uint64 // of the catalog
	blocked bool   // some relation was not readable
}

// Result is the outcome of one panel. A frame has the same pointer as its predecessor if the panel was not evaluated again.
type Result struct {
	Data   []byte // from the Renderer
	Err    error
	Ranged bool // the time range applies to the panel

	name   string
	digest digest
	at     time.Time
	cost   time.Duration // estimated CPU time
}

// evaluate computes the frame that follows prev.
func (v *Viewer) evaluate(ctx context.Context, prev *Frame) *Frame {
	began := time.Now()
	v.Reader.Seen = max(v.Reader.Seen, prev.Tick)
	layout, blocked, err := v.chooseTick(ctx, prev.blocked)
	frame := &Frame{Window: v.plans.window, index: v.plans.index, blocked: len(blocked) > 0}
	if err == nil {
		frame.Tick, layout.Scans = layout.Tick, &reading.ScanCache{} // panels often read the same views
	}
	unchanged := v.unchangedSince(ctx, layout, prev)
	var total, most time.Duration
	for _, p := range v.plans.panels {
		old := &Result{}
		if i := slices.IndexFunc(prev.Results, func(r *Result) bool { return r.name == p.Name }); i >= 0 {
			old = prev.Results[i]
		}
		r := &Result{Ranged: p.ranged, Err: p.err, name: p.Name, digest: p.digest, at: time.Now(), cost: old.cost}
		for _, in := range p.inputs {
			r.Err = cmp.Or(r.Err, blocked[in])
		}
		switch r.Err = cmp.Or(r.Err, err); {
		case r.Err != nil:
		case old.Err == errPanelTimeout && old.digest == p.digest && time.Since(old.at) < timeoutPause:
			r = old
		case old.Err == nil && old.digest == p.digest && p.pure && time.Since(old.at) < maxReuse && unchanged(p.inputs):
			r = old
		case time.Since(began) > frameTimeout:
			r.Err = errFrameTimeout
		default:
			frame.Queries++
			v.measure(ctx, p, layout, r)
			// The lower of two measurements is charged, so that one garbage collection or stall does not slow the dashboard down.
			charged := min(r.cost, old.cost)
			if total += charged; charged > most {
				most, frame.Costliest = charged, p.Name
			}
		}
		frame.Results = append(frame.Results, r)
	}
	v.schedule(frame, began, total)
	return frame
}

// schedule sets the time of the next frame from the cost of this one.
func (v *Viewer) schedule(frame *Frame, began time.Time, cost time.Duration) {
	step := min(v.plans.refresh, time.Second)
	if frame.Interval = v.Hub.pace(v.feed, cost, v.plans.refresh); frame.Interval == v.plans.refresh {
		frame.Costliest = ""
	} else {
		frame.Interval = (frame.Interval + step - 1).Truncate(step)
	}
	frame.Due = dueTime(began, frame.Interval, step, v.plans.board.ID)
}

// dueTime returns the time that is an interval after the start of the step in which a frame began. Each dashboard's steps have their own phase, so that
// dashboards that were opened together do not compete for the CPU and inflate each other's measured cost.
func dueTime(began time.Time, interval, step time.Duration, dashboard uint64) time.Time {
	_, fraction := math.Modf(float64(dashboard%(1<<32)) * math.Phi)
	phase := time.Duration(fraction * float64(step))
	return began.Add(interval - (time.Duration(began.UnixNano())-phase)%step)
}

// chooseTick returns a tick at which the inputs of all panels can be read, apart from those in blocked. A view that has failed or is still
// backfilling therefore affects only its own panels. With probe, some input is expected to be blocked.
func (v *Viewer) chooseTick(ctx context.Context, probe bool) (l *reading.Snapshot, blocked map[reading.Input]error, err error) {
	var inputs []reading.Input
	for _, p := range v.plans.panels {
		for _, in := range p.inputs {
			if !slices.Contains(inputs, in) {
				inputs = append(inputs, in)
			}
		}
	}
	layoutOf := func(inputs ...reading.Input) (*reading.Snapshot, error) {
		ctx, cancel := context.WithTimeout(ctx, inputTimeout)
		defer cancel()
		return v.Reader.SnapshotOf(ctx, inputs)
	}
	if !probe {
		if l, err = layoutOf(inputs...); err == nil {
			return l, nil, nil
		}
	}
	errs := make([]error, len(inputs))
	var wg sync.WaitGroup
	for i, in := range inputs {
		wg.Go(func() { _, errs[i] = layoutOf(in) })
	}
	wg.Wait()
	blocked = map[reading.Input]error{}
	for i, in := range inputs {
		if errs[i] != nil {
			blocked[in] = fault.Wrap(fault.KindOf(errs[i]), errs[i], "cannot read %q", in.Name).WithReason(fault.ReasonOf(errs[i]))
		}
	}
	l, err = layoutOf(slices.DeleteFunc(inputs, func(in reading.Input) bool { return blocked[in] != nil })...)
	return l, blocked, err
}

// unchangedSince returns a function that reports whether inputs have the same rows at a layout's tick as in an earlier frame. It asks about each
// input once. Any change of the catalog counts as a change, because some, such as TRUNCATE, alter rows without a record.
func (v *Viewer) unchangedSince(ctx context.Context, l *reading.Snapshot, prev *Frame) func([]reading.Input) bool {
	known := map[reading.Input]bool{}
	return func(inputs []reading.Input) bool {
		return prev.index == v.plans.index && !slices.ContainsFunc(inputs, func(in reading.Input) bool {
			same, asked := known[in]
			if !asked {
				ctx, cancel := context.WithTimeout(ctx, inputTimeout)
				defer cancel()
				same = v.Reader.Unchanged(ctx, l, in, prev.Tick)
				known[in] = same
			}
			return !same
		})
	}
}

// measure evaluates a panel into a result, with its cost.
func (v *Viewer) measure(ctx context.Context, p *planned, l *reading.Snapshot, r *Result) {
	stop := v.Hub.meter.start()
	defer func() { r.cost = stop() }()
	r.Data, r.Err = v.run(ctx, p, *l)
}

// run evaluates a panel. The layout is a copy, because a query modifies it.
func (v *Viewer) run(ctx context.Context, p *planned, l reading.Snapshot) ([]byte, error) {
	ctx, cancel := context.WithTimeoutCause(v.Reader.LimitMemory(ctx), panelTimeout, errPanelTimeout)
	defer cancel()
	if p.plan.ReadsSystem() {
		l.System = v.Names.SystemCatalog(p.plan)
	}
	if reading.DropsLate(p.plan) {
		l.Late = new(atomic.Int64)
	}
	out := v.Hub.Display.Begin(p.Options, p.columns, p.rows)
	err := v.Reader.Run(ctx, p.plan, &l, func(d *record.Delta) error {
		if !out.Add(reading.Scaled(p.columns, d)) {
			return errEnough
		}
		return nil
	})
	switch {
	case err == nil || errors.Is(err, errEnough):
		for _, text := range v.warnings(p, &l) {
			out.Warn(text)
		}
		return out.Render()
	case context.Cause(ctx) == errPanelTimeout:
		return nil, errPanelTimeout
	}
	return nil, err
}

// warnings returns those that a client would receive for the query of a panel that has run at a layout.
func (v *Viewer) warnings(p *planned, l *reading.Snapshot) []string {
	for _, in := range p.inputs {
		if text := v.Catalog.Snapshot().IncompleteWarning(in.Object); text != "" {
			return append(l.Warnings(), text)
		}
	}
	return l.Warnings()
}
