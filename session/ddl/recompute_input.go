package ddl

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/stats"
	"github.com/millrace/millrace/dataflow/inherit"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
)

// A recomputation must find all rows that the selected keys have had. Either the input has lost none, or the selected times are later than all
// removed records, or a grouping compares its old and its new count of rows.

// expiryMargin allows for the records that expire between the check and the start of the backfill.
const expiryMargin = time.Minute

// checkInputs fails if the selected keys may depend on rows that are gone. complete reports that no input has lost any.
func (r *recomputation) checkInputs(census stats.Census) (complete bool, err error) {
	switch totals := census.Views[r.view.ID]; {
	case census.Missing > 0:
		return false, errCannotRecompute(r.view.Name, "some partitions do not respond; see SHOW PROBLEMS")
	case totals != nil && totals.Stalled():
		return false, errCannotRecompute(r.view.Name, "it is %s; see SHOW VIEWS", totals.State)
	}
	complete = true
	lost := stats.LostInputs(r.c, r.old, census.Trimmed, uint64(time.Now().UnixMicro()))
	for _, scan := range r.Scans {
		id := r.c.Whole(scan.Object)
		if at := slices.IndexFunc(r.old.Inputs, func(in *internalv1.ViewInput) bool { return in.Planned == id }); at >= 0 {
			id = r.old.Inputs[at].View
		}
		stream, input := r.c.Streams[ids.StreamID(id)], r.c.Objects[ids.StreamID(id)]
		if input != nil && !input.Plan.IsAppendOnly() && r.view.Plan.ReadsVersions() {
			return false, errCannotRecompute(r.view.Name, "its result depends on earlier versions of the rows of %q", input.Name)
		}
		log := r.c.Streams[ids.StreamID(cmp.Or(stream.GetStream().GetLog(), id))]
		if !slices.Contains(lost, id) && (log == nil || !catalog.IsCompactedTopic(log)) {
			continue
		}
		complete = false
		switch {
		case stream != nil && r.isAfterRemoved(scan, stream, log, census.Removed[id]):
		case scan.Counter >= 0 && len(r.old.AsideKeys) == 0: // the count of a key that was set aside is incomplete
			r.Operators[scan.Counter].Counted = true
		case stream != nil && len(scan.Times) > 0 && stats.NewestRemoved(stream, log, stream.Stream.WatermarkColumn, census.Removed[id], expiryMargin) != math.MaxInt64:
			return false, errCannotRecompute(r.view.Name, "records of %q with event times up to %s may have expired; select only later windows", r.c.NameOf(id),
				time.UnixMicro(stats.NewestRemoved(stream, log, stream.Stream.WatermarkColumn, census.Removed[id], expiryMargin)).UTC().Format("2006-01-02 15:04:05.999999 MST"))
		default:
			return false, errCannotRecompute(r.view.Name, "rows of %q have expired, and the selected keys may have had some of them", r.c.NameOf(id))
		}
	}
	return complete, nil
}

// isAfterRemoved reports whether the selected keys need only records that are later than all removed ones.
func (r *recomputation) isAfterRemoved(scan inherit.Scan, stream, log *internalv1.StreamDef, removed stats.Removed) bool {
	return slices.ContainsFunc(scan.Times, func(t inherit.TimeBound) bool {
		lowest := r.lowest[t.Value]
		return lowest >= math.MinInt64+t.Slack && lowest-t.Slack > stats.NewestRemoved(stream, log, t.Column, removed, expiryMargin)
	})
}
