package graph

import (
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/views/progress"
)

// A plan does not depend on any width. This file decides in which partitions each input is read, and where its rows go if the plan has no exchange
// for them. ../DESIGN.md has the rules.

// inOwnPartitions reports whether a source reads its log only where that has partitions, and numbers them as the log does. A view without
// ViewDef.slots numbers them as the cluster does, also in its stored positions, and so reads an empty log in the others. That would misplace
// the rows of a table that has other numbers than the cluster.
func (s *Source) inOwnPartitions() bool {
	return len(s.View.Def.Slots) > 0 || s.Log.Compacted() && !s.Log.layout.Direct()
}

// partitions returns the cluster's partitions that store the first n of the stream's, as far as they belong to this lane.
func (l *Log) partitions(n int) (out Slots) {
	for i := range n {
		if p, lane := l.layout.Place(i); lane == int(l.Stream.Topic.GetLane()) {
			out = append(out, p)
		}
	}
	return out
}

// missesTargets reports whether the input has no inflow for some target. The result stays the same when a log is widened.
func (in *Input) missesTargets() bool {
	s := in.Source
	return in.Local && s.Log != nil && s.inOwnPartitions() && len(s.Log.partitions(s.Log.layout.WidthAt(0))) < s.View.Partitions && !s.Log.OwnTable
}

// span returns the number of cluster partitions, from 0, that include all of the log's.
func (l *Log) span() int {
	n := l.layout.Cluster
	for _, e := range l.layout.Extents {
		if e.Lane == l.Stream.Topic.GetLane() {
			n = max(n, int(e.First+e.Count))
		}
	}
	return n
}

// Has reports whether the log has a partition in one of the cluster's. Elsewhere it is empty until it is widened, which compiles its readers again.
func (l *Log) Has(p ids.PartitionID) bool {
	if l.ID == 0 { // it only provides the closed ticks
		return true
	}
	_, ok := l.layout.Partition(p, int(l.Stream.Topic.GetLane()))
	return ok
}

// Awaits reports whether a target must wait for a partition to close its ticks. It need not if the input is empty there, provided that another
// inflow of the same input limits its progress. A failure of a partition thus does not stop the views over narrow streams elsewhere.
func (in *Input) Awaits(p ids.PartitionID) bool {
	l := in.Source.Log
	return l == nil || l.Has(p) || l.Stream.Topic.GetLane() != 0 || in.Local && in.Source.View.Occupies(p)
}

// route says to which target a source sends the rows that the plan leaves in their partition.
type route struct {
	fold   int   // the source in slot q sends to (q mod fold) mod the view's width; 0: to q mod the view's width
	home   bool  // all rows go to the view's keyless partition instead
	placed []int // if not nil, each row goes to the hash of these columns of the input view instead
}

// routeFrom returns the route for a local scan of a view. The plan may rely on the placement of that view's rows, so the route reproduces it.
func (v *View) routeFrom(up *View) route {
	divides, placed := up.Partitions%v.Partitions == 0, up.Plan.Placed
	switch {
	case placed == nil: // any target will do, as long as a row's retraction follows it, also after the input has been widened
		if in := v.widenedInput(up.ID); in != nil {
			return route{fold: int(in.Fold)}
		}
		return route{fold: up.Partitions}
	case len(placed.Cols) == 0:
		return route{home: !divides || int(up.Keyless)%v.Partitions != int(v.Keyless)}
	case divides:
		return route{}
	}
	columns := make([]int, len(placed.Cols))
	for i, same := range placed.Cols {
		columns[i] = same[0]
	}
	return route{placed: columns}
}

// widenedInput returns the entry that redirects the plan to a view, or nil.
func (v *View) widenedInput(id ids.StreamID) *internalv1.ViewInput {
	if at := slices.IndexFunc(v.Def.Inputs, func(in *internalv1.ViewInput) bool { return in.View == uint64(id) }); at >= 0 {
		return v.Def.Inputs[at]
	}
	return nil
}

// OutdatedBy reports whether an input has been recomputed since the view began to read it.
func (v *View) OutdatedBy(up *View) bool {
	return up.Created > max(v.Created, ids.Tick(v.widenedInput(up.ID).GetCreatedTick()))
}

// redirectScans makes a decoded plan read the current copies of its widened inputs.
func redirectScans(p *plan.Plan, inputs []*internalv1.ViewInput) {
	for i := range p.Stages {
		for _, op := range p.Stages[i].Ops {
			if at := slices.IndexFunc(inputs, func(in *internalv1.ViewInput) bool { return op.Scan != nil && in.Planned == op.Scan.Object }); at >= 0 {
				op.Scan.Object = inputs[at].View
			}
		}
	}
}

// LocalTarget returns the target that gets the rows of the source in slot q if they are not hashed, and its counts in any case.
func (s *Source) LocalTarget(q ids.Slot) ids.Slot {
	if s.route.home {
		return s.View.Keyless
	}
	if s.route.fold > 0 {
		q %= ids.Slot(s.route.fold)
	}
	return q % ids.Slot(s.View.Partitions)
}

// local reports whether each partition of the source feeds one target, and each target has such a partition.
func (s *Source) local() bool {
	r := s.route
	return s.Exchange == nil && !r.home && r.placed == nil && (r.fold == 0 || r.fold >= s.View.Partitions)
}

// SwitchedInput returns the view that the source reads if that is not the one in the stored plan, or 0. Both ends of a feed must agree on it.
func (s *Source) SwitchedInput() uint64 { return s.View.widenedInput(s.InputView).GetView() }

// setSpan decides in which partitions an input is read, once Local is final.
func (in *Input) setSpan() {
	s := in.Source
	var slots Slots
	switch {
	case s.Log == nil:
		slots = s.From.View.Slots
	case s.Log.ID == 0:
		slots = s.View.Slots
	case s.inOwnPartitions():
		slots = s.Log.partitions(s.Log.layout.Partitions)
	case in.Local: // a target without a source would not learn of ticks, so it reads an empty log
		slots = lowestPartitions(max(s.Log.span(), s.View.Partitions))
	default:
		slots = lowestPartitions(s.Log.span())
	}
	if in.Span = len(slots); in.Span > len(s.Slots) {
		s.Slots = slots
	}
	in.Colocated = in.Local && slices.Equal(slots, s.View.Slots)
}

// partitions returns the partitions in which the input is read.
func (in *Input) partitions() Slots { return in.Source.Slots[:in.Span] }

// Inflow is an input of a target stage from one partition.
type Inflow struct {
	Input     int
	Slot      ids.Slot // of the source
	Partition ids.PartitionID
}

// Inflows returns all that a target in a partition reads, ordered by input and then by slot.
func (t *Target) Inflows(p ids.PartitionID) []Inflow {
	var out []Inflow
	for i, in := range t.Inputs {
		out = in.appendInflows(out, i, t.View.Slots.Of(p))
	}
	return out
}

func (in *Input) appendInflows(out []Inflow, input int, target ids.Slot) []Inflow {
	first, step := 0, 1
	if fold := in.Source.route.fold; in.Local && fold%in.Source.View.Partitions == 0 {
		first, step = int(target), in.Source.View.Partitions
	}
	for q := first; q < in.Span; q += step {
		if !in.Local || in.Source.LocalTarget(ids.Slot(q)) == target {
			out = append(out, Inflow{input, ids.Slot(q), in.Source.Slots[q]})
		}
	}
	return out
}

// InflowCount is the number of an input's inflows to the target in a partition.
func (in *Input) InflowCount(p ids.PartitionID) int {
	switch {
	case !in.Local:
		return in.Span
	case in.Span == in.Source.View.Partitions:
		return 1
	}
	return len(in.appendInflows(nil, 0, in.Source.View.Slots.Of(p)))
}

// Extents describes the positions of the target in a partition, to be stored with them. It is nil if all inputs have the view's width.
func (t *Target) Extents(p ids.PartitionID) []*internalv1.InputExtent {
	if !slices.ContainsFunc(t.Inputs, func(in *Input) bool { return in.Span != t.View.Partitions }) {
		return nil
	}
	out := make([]*internalv1.InputExtent, len(t.Inputs))
	for i, in := range t.Inputs {
		out[i] = &internalv1.InputExtent{Sources: uint32(in.InflowCount(p)), Partitions: uint32(in.Span)}
	}
	return out
}

// RestorePositions returns stored positions as those of the target's present inflows, of which there are more if an input has been widened since. ok is false if
// they do not belong to this stage.
func (t *Target) RestorePositions(p ids.PartitionID, m *internalv1.TargetProgress) (out []progress.Position, ok bool) {
	if len(m.Inputs) != 0 && len(m.Inputs) != len(t.Inputs) {
		return nil, false
	}
	var through ids.Tick // stays 0 in the backfill
	if ids.Tick(m.CutTick) >= t.View.Created {
		through = ids.Tick(m.CutTick)
	}
	stored := m.Positions
	for i, in := range t.Inputs {
		had, span := t.View.Partitions, t.View.Partitions
		if len(m.Inputs) > 0 {
			had, span = int(m.Inputs[i].Sources), int(m.Inputs[i].Partitions)
		} else if in.Local {
			had = 1
		}
		has, kept := in.InflowCount(p), had
		added := progress.Position{Through: through} // a new partition of a log has no records up to the cut
		if span < in.Span && in.Source.Log == nil {  // the wider copy of a view has the same changes, in other partitions
			kept, added = 0, progress.DeltaPosition(through, through)
		}
		if had > len(stored) || span > in.Span || kept > has || span == in.Span && had != has {
			return nil, false
		}
		for _, at := range stored[:kept] {
			out = append(out, progress.PositionOf(at))
		}
		out, stored = append(out, slices.Repeat([]progress.Position{added}, has-kept)...), stored[had:]
	}
	return out, len(stored) == 0
}

// InputsChanged reports whether the view must be compiled again, because an input has more partitions or other time rules now, or because it gets
// a patch.
func (v *View) InputsChanged(st *internalv1.ClusterState, def *internalv1.ViewDef, streams map[ids.StreamID]*internalv1.StreamDef) bool {
	if !slices.EqualFunc(v.Def.Inputs, def.Inputs, func(a, b *internalv1.ViewInput) bool { return a.View == b.View }) || !v.Patch && v.Patched != ids.Tick(def.PatchedTick) {
		return true
	}
	return slices.ContainsFunc(v.Streams, func(l *Log) bool {
		now := streams[l.ID]
		return now != nil && (catalog.StreamWidth(st, now.Stream) != l.layout.Partitions || len(now.Stream.EarlierTimeRules) != len(l.Stream.EarlierTimeRules))
	})
}

// Recompiles reports whether a change of a stream makes InputsChanged true for its readers.
func Recompiles(st *internalv1.ClusterState, old, now *streamv1.Stream) bool {
	return catalog.StreamWidth(st, old) != catalog.StreamWidth(st, now) || len(old.EarlierTimeRules) != len(now.EarlierTimeRules)
}

// Occupies reports whether the view has rows in a partition.
func (v *View) Occupies(p ids.PartitionID) bool {
	_, ok := v.Slots.Find(p)
	return ok
}

// FillsCluster reports whether the view and all its inputs run in every partition.
func (v *View) FillsCluster(partitions int) bool {
	return v.Partitions == partitions && !slices.ContainsFunc(v.Sources, func(s *Source) bool { return len(s.Slots) != partitions })
}

// InputsFirst orders some views of a state, which are given in the order of their IDs, so that each follows the views that it reads. IDs give that
// order, unless an input has been widened.
func InputsFirst(st *internalv1.ClusterState, views []*internalv1.ViewDef) []*internalv1.ViewDef {
	if !slices.ContainsFunc(views, func(def *internalv1.ViewDef) bool { return len(def.Inputs) > 0 }) {
		return views
	}
	defs, all := make(map[uint64]*internalv1.ViewDef, len(views)), make([]uint64, len(views))
	for i, def := range views {
		defs[def.Id], all[i] = def, def.Id
	}
	out := make([]*internalv1.ViewDef, 0, len(all))
	for _, id := range depgraph.Of(st).InputsFirst(all) {
		if def := defs[id]; def != nil {
			out = append(out, def)
		}
	}
	return out
}

// PlacementColumns returns the columns of the input view by whose hash each row must be routed, or nil if LocalTarget applies.
func (s *Source) PlacementColumns() []int { return s.route.placed }
