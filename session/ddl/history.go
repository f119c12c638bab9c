package ddl

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/stats"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
)

// Loss describes results of a view that cannot be computed again.
type Loss struct {
	What    string // completes the sentence "the view loses ..."
	Removed uint64 // if not 0, they are the results of the rows that this input no longer has
}

func removedRows(c *catalogcache.Snapshot, input uint64) Loss {
	return Loss{fmt.Sprintf("the results of the removed rows of %q", c.NameOf(c.Whole(input))), c.Whole(input)}
}

// history is what a view has that its query would not compute from its inputs now.
type history struct {
	losses   []Loss
	inputs   map[uint64]bool // those that would give other results if they were read again, by currentInput
	versions bool            // see inherit.Options.Versions
}

// Irreplaceable returns the results that a materialized view or alert would lose if it were computed again.
func Irreplaceable(c *catalogcache.Snapshot, def *internalv1.ViewDef, census stats.Census) []Loss {
	return historyOf(c, def, census).losses
}

func historyOf(c *catalogcache.Snapshot, def *internalv1.ViewDef, census stats.Census) history {
	h, p := historyOfInputs(c, def, census), c.Objects[ids.StreamID(def.Id)].Plan
	for _, id := range incompleteInputs(c, def, census.MayBeTrimmed(c)) {
		h.inputs[c.Newest(id)], h.losses = true, append(h.losses, removedRows(c, id))
	}
	if !def.Inheritance.GetIrreproducible() {
		return h
	}
	if def.Inheritance.GetContinuedTick() != 0 {
		h.losses = append(h.losses, Loss{What: "the results of its earlier definition"})
	} else if len(h.losses) == 0 { // otherwise the flag may stand for the other losses
		h.losses = append(h.losses, Loss{What: "the results that it has kept of late or removed records, or under other options"})
	}
	// No change can alter what a view has computed from the rows that it may have to retract, so those are still a function of the input.
	for _, scan := range scansOf(p) {
		if input := c.Objects[ids.StreamID(currentInput(c, def, scan.Object))]; input == nil || input.Plan.IsAppendOnly() {
			h.inputs[currentInput(c, def, scan.Object)] = true
		}
	}
	return h
}

// historyOfInputs returns the part of a view's history that comes from earlier states of its inputs, whichever rows these have now.
func historyOfInputs(c *catalogcache.Snapshot, def *internalv1.ViewDef, census stats.Census) history {
	h, p := history{inputs: map[uint64]bool{}}, c.Objects[ids.StreamID(def.Id)].Plan
	for _, id := range slices.Sorted(maps.Keys(temporalJoinInputs(p, func(*plan.TemporalJoin) bool { return true }))) {
		id = currentInput(c, def, id)
		isEmpty := c.Streams[ids.StreamID(id)] != nil && census.Covers(id) && census.Records[id] == 0 && !census.Trimmed[id]
		if loss := (Loss{What: fmt.Sprintf("the past versions of rows that it has joined with %q", c.NameOf(id))}); !isEmpty && !slices.Contains(h.losses, loss) {
			h.versions, h.losses = true, append(h.losses, loss)
		}
	}
	for _, scan := range scansOf(p) {
		id := currentInput(c, def, scan.Object)
		// A backfill gives the rows of a view its own time. Only a stamped plan reads their stored ticks.
		if input := c.Objects[ids.StreamID(id)]; input != nil && !h.inputs[id] && slices.ContainsFunc(scan.Columns, func(name string) bool {
			return name == plan.ColArrival || name == plan.ColTick && input.Columns.Index(name) < 0 && !p.Stamped()
		}) {
			h.inputs[id], h.losses = true, append(h.losses, Loss{What: fmt.Sprintf("the times at which rows appeared in %q", input.Name)})
		}
	}
	return h
}

// incompleteInputs returns the inputs of a view that have lost rows. trimmed says whether records have been removed from a stream.
func incompleteInputs(c *catalogcache.Snapshot, def *internalv1.ViewDef, trimmed func(stream uint64) bool) []uint64 {
	lost := stats.LostInputs(c, def, trimmed, uint64(time.Now().UnixMicro()))
	for _, id := range depgraph.InputsOf(def) {
		log := c.Streams[ids.StreamID(cmp.Or(c.Streams[ids.StreamID(id)].GetStream().GetLog(), id))]
		expired := c.Views[ids.StreamID(id)].GetExpired() // under the shorter retention of a predecessor
		if !slices.Contains(lost, id) && (catalog.IsCompactedTopic(log) || expired.GetColumn() != "" || expired.GetTick() > stats.OldestInput(c, id)) {
			lost = append(lost, id)
		}
	}
	return lost
}

// currentInput returns the stream, or the newest version of the view or table, that a scan in the plan of a view stands for.
func currentInput(c *catalogcache.Snapshot, def *internalv1.ViewDef, scanned uint64) uint64 {
	if at := slices.IndexFunc(def.Inputs, func(in *internalv1.ViewInput) bool { return in.Planned == scanned }); at >= 0 {
		scanned = def.Inputs[at].View
	}
	return c.Newest(c.Whole(scanned))
}

func scansOf(p *plan.Plan) (scans []*plan.Scan) {
	for _, stage := range p.Stages {
		for _, op := range stage.Ops {
			if op.Scan != nil {
				scans = append(scans, op.Scan)
			}
		}
	}
	return scans
}

// inexactRebuild returns why computing a view again could change its rows, or "".
func inexactRebuild(c *catalogcache.Snapshot, def *internalv1.ViewDef, census stats.Census) string {
	hasRetention := func(id uint64) bool {
		o := c.Objects[ids.StreamID(id)]
		return o != nil && o.Plan.Retention > 0
	}
	if losses := Irreplaceable(c, def, census); len(losses) > 0 {
		return "it has " + losses[0].What
	}
	if at := slices.IndexFunc(depgraph.InputsOf(def), hasRetention); at >= 0 {
		return fmt.Sprintf("its input %q has a retention", c.NameOf(depgraph.InputsOf(def)[at]))
	}
	if hasRetention(def.Id) {
		return "it has a retention, which counts from the time at which a row was computed"
	}
	return ""
}
