package ddl

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/stats"
	"github.com/millrace/millrace/dataflow/inherit"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
)

// A recomputation must find all rows that the selected keys have had. Either the input has lost none, or the selected times are later than all
// removed records, or a grouping compares its old and its new count of rows.

// expiryMargin allows for the records that expire between the check and the start of the backfill.
const expiryMargin = time.Minute

// checkInputs returns what the selected keys may lose. complete reports that no input has lost any rows.
func (r *recomputation) checkInputs(census stats.Census) (complete bool, losses []Loss, err error) {
	switch totals := census.Views[r.view.ID]; {
	case census.Missing > 0:
		return false, nil, errCannotRecompute(r.view.Name, "some partitions do not respond; see SHOW PROBLEMS")
	case totals != nil && totals.Stalled():
		return false, nil, errCannotRecompute(r.view.Name, "it is %s; see SHOW VIEWS", totals.State)
	}
	complete, losses = true, historyOfInputs(r.c, r.old, census).losses
	if !r.readsEarlierInputs() {
		losses = append(losses, Loss{What: "the results of its earlier definition"})
	}
	// A count proves nothing if another query has made it, or if the key was set aside.
	counts := r.old.Inheritance.GetContinuedTick() == 0 && len(r.old.AsideKeys) == 0 && !r.allowsLoss
	incomplete := incompleteInputs(r.c, r.old, census.MayBeTrimmed(r.c))
	for _, scan := range r.Scans {
		id := currentInput(r.c, r.old, scan.Object)
		if !slices.ContainsFunc(incomplete, func(input uint64) bool { return r.c.Newest(input) == id }) {
			continue
		}
		stream, loss := r.c.Streams[ids.StreamID(id)], removedRows(r.c, id)
		log := r.c.Streams[ids.StreamID(cmp.Or(stream.GetStream().GetLog(), id))]
		complete = false
		switch {
		case stream != nil && r.isAfterRemoved(scan, stream, log, census.Removed[id]):
			continue
		case scan.Counter >= 0 && counts:
			r.Operators[scan.Counter].Counted = true
			continue
		case stream != nil && len(scan.Times) > 0 && stats.NewestRemoved(stream, log, stream.Stream.WatermarkColumn, census.Removed[id], expiryMargin) != math.MaxInt64:
			loss.What += fmt.Sprintf(" (records with event times up to %s may have expired, so select only later windows)",
				time.UnixMicro(stats.NewestRemoved(stream, log, stream.Stream.WatermarkColumn, census.Removed[id], expiryMargin)).UTC().Format("2006-01-02 15:04:05.999999 MST"))
		default:
			loss.What += " (the selected keys may have had some of the expired rows)"
		}
		if !slices.Contains(losses, loss) {
			losses = append(losses, loss)
		}
	}
	return complete, losses, nil
}

// readsEarlierInputs reports whether the current query reads everything from which the earlier definitions of a continued view have results.
func (r *recomputation) readsEarlierInputs() bool {
	earlier := catalog.EarlierDefinitions(r.old)
	if r.old.Inheritance.GetContinuedTick() == 0 {
		return true
	}
	if len(earlier) == 0 || earlier[0].Def.Inheritance.GetContinuedTick() != 0 { // the oldest have been forgotten
		return false
	}
	for _, e := range earlier {
		p, err := plan.Unmarshal(e.Def.Plan)
		if err != nil || p.ReadsVersions() || slices.ContainsFunc(scansOf(p), func(was *plan.Scan) bool {
			return !slices.ContainsFunc(r.Scans, func(is inherit.Scan) bool {
				return currentInput(r.c, r.old, is.Object) == currentInput(r.c, e.Def, was.Object)
			})
		}) {
			return false
		}
	}
	return true
}

// isAfterRemoved reports whether the selected keys need only records that are later than all removed ones.
func (r *recomputation) isAfterRemoved(scan inherit.Scan, stream, log *internalv1.StreamDef, removed stats.Removed) bool {
	return slices.ContainsFunc(scan.Times, func(t inherit.TimeBound) bool {
		lowest := r.lowest[t.Value]
		return lowest >= math.MinInt64+t.Slack && lowest-t.Slack > stats.NewestRemoved(stream, log, t.Column, removed, expiryMargin)
	})
}
