package viewcheck

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/cluster/stats"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/views"
)

// Checker verifies views. It is safe for concurrent use.
type Checker struct {
	Applied      *catalogcache.Applied
	Gateway      *reading.Gateway
	Stats        *stats.Collector
	Leader       reading.Leader
	MaxStaleness time.Duration
}

// Request selects the rows to verify.
type Request struct {
	View   uint64         // the ID of a materialized view or alert
	Where  string         // a condition on its columns, without subqueries; empty for all rows. See Condition.
	Locale *record.Locale // of the constants in Where; nil for UTC
	// Wait bounds the wait for a view that is backfilling or lags. Its rows are then unchecked. 0 waits until the context ends.
	Wait time.Duration
}

// maxAttempts bounds the comparisons of one call. Each one after the first has the caveats that its predecessor has discovered.
const maxAttempts = 4

// Verify compares the selected rows at a tick that includes all writes acknowledged before the call. The context's resource.Consumer, if any,
// is charged for the queries.
//
// Errors: those of a query and of its condition; reading.IsReplaced if the view no longer has its name; Unavailable if a node does not respond.
func (ch *Checker) Verify(ctx context.Context, req Request) (*Result, error) {
	var margin time.Duration
	var suspect bool
	for attempt := 1; ; attempt++ {
		began := time.Now()
		v, err := ch.begin(ctx, req, margin)
		if err != nil {
			return nil, err
		}
		if v.layout == nil {
			return v.unreadable(), nil
		}
		if suspect {
			if err := v.investigate(ctx); err != nil {
				return nil, err
			}
		}
		result, err := v.compare(ctx)
		if err != nil || !result.Differs() {
			return result, err
		}
		// Records may have expired during the comparison, and the catalog may have changed.
		after, err := ch.gather(ctx, req.View, 0)
		if err != nil {
			return nil, err
		}
		switch holds := v.facts.covers(after, v.layout.Tick); {
		case holds && !suspect:
			// A long comparison can outlast the history of an input. The next attempt then investigates first.
			if err := v.investigate(ctx); err != nil && !fault.HasReason(err, views.ReasonTickNotRetained) {
				return nil, err
			} else if err == nil && len(v.tied) == 0 && !v.replanned {
				return result, nil
			}
		case holds:
			return result, nil
		default:
			margin = 2 * (margin + time.Since(began) + v.facts.advanceTo(after))
		}
		if suspect = true; attempt == maxAttempts {
			result.addUnchecked("the view or its input kept changing during the verification", result.Missing.Count+result.Extra.Count+result.Different.Count)
			return &Result{Tick: result.Tick, Rows: result.Rows - result.Missing.Count - result.Different.Count, Unchecked: result.Unchecked}, nil
		}
	}
}

// verification is one comparison at one tick.
type verification struct {
	*facts
	ch     *Checker
	req    Request
	layout *reading.Snapshot // nil if the view cannot be read

	// The results of investigate.
	replanned bool
	tied      map[int][]record.Value // by the index of an operator in query.tieable; see findTies
}

// begin gathers the facts, and then chooses the tick. In this order, the view's watermark at the tick is at least the reported one.
func (ch *Checker) begin(ctx context.Context, req Request, margin time.Duration) (*verification, error) {
	f, err := ch.gather(ctx, req.View, margin)
	if err != nil {
		return nil, err
	}
	v := &verification{facts: f, ch: ch, req: req}
	if f.totals.Stalled() {
		return v, nil
	}
	wait, cancel := ctx, func() {}
	if req.Wait > 0 {
		wait, cancel = retry.WithinDeadline(ctx, req.Wait)
	}
	defer cancel()
	tick, err := reading.CurrentTick(wait, ch.Leader)
	if err != nil {
		return nil, err
	}
	inputs := []reading.Input{{Object: f.view.ID, View: true, Name: f.view.Name}}
	for _, in := range reading.InputsOf(f.view.Plan) {
		if in.Object = f.c.Newest(in.Object); !slices.Contains(inputs, in) {
			inputs = append(inputs, in)
		}
	}
	v.layout, err = ch.Gateway.Readable(wait, inputs, max(tick, ids.Tick(f.def.CreatedTick), ids.Tick(f.def.PatchedTick)), 0, ch.MaxStaleness)
	if fault.HasReason(err, views.ReasonNotReadable) && ctx.Err() == nil {
		v.layout, err = nil, nil
	}
	return v, err
}

// unreadable returns the result for a view that has not reached the current tick.
func (v *verification) unreadable() *Result {
	state := v.totals.State
	switch {
	case v.totals.Paused:
		state = "paused"
	case state == "live" || state == "":
		state = "lagging"
	}
	return &Result{Unchecked: []Unchecked{{int64(v.totals.Rows), fmt.Sprintf("the view is in state %s; see SHOW VIEWS", state)}}}
}

// investigate looks for the caveats that are too expensive to establish unless rows differ.
func (v *verification) investigate(ctx context.Context) (err error) {
	v.replanned = !HasCurrentPlan(v.c, v.view)
	v.tied, err = v.findTies(ctx)
	return err
}

func (v *verification) run(ctx context.Context, p *plan.Plan, emit func(*record.Delta) error) error {
	return v.ch.Gateway.Query(ctx, p, v.layout, emit)
}

// Verifiable reports whether an object is a materialized view or an alert.
func Verifiable(o *sql.Object) bool {
	return o != nil && o.Plan != nil && (o.Kind == syntax.ObjectView || o.Kind == syntax.ObjectAlert)
}

// totalsOf returns the statistics of a view, which are empty if no node has reported it.
func totalsOf(all map[uint64]*stats.ViewTotals, view uint64) *stats.ViewTotals {
	return cmp.Or(all[view], &stats.ViewTotals{})
}
