package planner

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql/tree"
)

// This file estimates what each method of a join costs a view. The unit is the work of storing one row.

const (
	indexCost  = 0.25 // of one more index entry for a row of a multi-way join
	entryCost  = 0.3  // of a state entry, apart from its rows
	lookupCost = 0.02 // of passing a row through a join that does not store it
	// indexReadCost is that of seeking a key in one partition of an index, and of fetching a row from it. It is low because a read uses no space.
	indexReadCost = 0.1

	// A view usually begins before its data. A stream, and a table that is still empty, are therefore assumed to get this many rows.
	assumedRows = 200_000
	// assumedKeys replaces assumedRows for an empty relation that is joined by its key.
	assumedKeys = 10_000
	// maxBroadcastRows bounds a broadcast side before its conditions, whose selectivity is only a guess.
	maxBroadcastRows = 250_000
	// maxTemporalBroadcastRows replaces it for a temporal join. That stores no left row, so most of its work is for each key of a tick, which every
	// partition would repeat.
	maxTemporalBroadcastRows = 2000
)

// joinSide is an estimate of a relation, or of the joins of several.
type joinSide struct {
	size
	cost    float64
	small   bool // it reads only tables whose sizes are known
	unmoved bool // its rows come from a stream, and are still in the partitions of their records
	// root is the number of left rows that its last join stores, or 0 if no other join can be merged with that.
	root   float64
	hashed bool // that join has been partitioned by a key
}

// joinStep is a join whose method is to be chosen.
type joinStep struct {
	left, right joinSide
	rows        float64 // of the result
	keys        float64 // the number of values that the key can have
	kind        plan.JoinKind
	temporal    bool
	keyed       bool // the right side is a stored relation that is joined by its key
	indexed     bool // or by the leading columns of an index
	swaps       bool // the sides may be swapped
}

// methods returns the methods that are worth a comparison.
func (v *viewJoins) methods(s *joinStep) []plan.JoinMethod {
	out := []plan.JoinMethod{{}}
	if v.AsWritten {
		return out
	}
	if s.keyed || s.indexed {
		out = append(out, plan.JoinMethod{Probe: true, Indexed: !s.keyed})
	}
	if tree.LeftOnly(s.kind) {
		return out
	}
	most := float64(maxBroadcastRows)
	if s.temporal {
		most = maxTemporalBroadcastRows
	}
	fits := func(side joinSide) bool { return side.small && max(side.all, side.rows) <= most }
	merges := s.left.root > 0 && !s.temporal
	if merges {
		out = append(out, plan.JoinMethod{Merged: true})
	}
	if merges && fits(s.right) {
		out = append(out, plan.JoinMethod{Broadcast: true, Merged: true})
	}
	if fits(s.right) && (s.left.unmoved || s.temporal || !v.losesInput) {
		out = append(out, plan.JoinMethod{Broadcast: true})
	}
	if s.swaps && fits(s.left) && (s.right.unmoved || !v.losesInput) {
		out = append(out, plan.JoinMethod{Broadcast: true, Swapped: true})
	}
	return out
}

// joined estimates the result of a join with a method.
func (v *viewJoins) joined(s *joinStep, m plan.JoinMethod) joinSide {
	left, right := s.left, s.right
	if m.Swapped {
		left, right = right, left
	}
	out := joinSide{
		size: size{s.rows, max(left.all, right.all)}, cost: left.cost + right.cost, small: left.small && right.small, unmoved: left.unmoved && m.Broadcast,
		root: left.rows, hashed: !m.Broadcast,
	}
	stored, moved := left.rows, left.rows
	switch {
	case s.temporal:
		stored = 0
	case m.Merged && left.hashed && !m.Broadcast: // only a join on the same key is merged, which costs no more than a separate one
		stored -= lookupCost * left.rows
	case m.Merged:
		stored, moved, out.root, out.hashed = indexCost*left.root+lookupCost*left.rows, left.root, left.root, left.hashed || out.hashed
	}
	switch out.cost += stored; {
	case m.Broadcast:
		out.cost += right.rows * float64(max(v.Partitions, 2))
	case m.Indexed: // every partition has its own index
		out.cost += left.shuffleCost()*moved + indexReadCost*(left.rows*float64(v.Partitions)+s.rows)
	case m.Probe:
		out.cost += left.shuffleCost()*moved + lookupCost*min(left.rows, right.all)
	default:
		out.cost += left.shuffleCost()*moved + (1+right.shuffleCost())*right.rows
	}
	out.cost += entryCost * v.entries(s, m, left, right)
	// A backfill reads the first input of a multi-way join last. A few rows there would emit much of the result at once.
	if m.Probe || s.temporal || tree.LeftOnly(s.kind) || right.rows > 2*out.root {
		out.root = 0
	}
	return out
}

// entries estimates the state entries of a join. Each stored side has one for each of its keys, in every partition that has rows of the key.
func (v *viewJoins) entries(s *joinStep, m plan.JoinMethod, left, right joinSide) (n float64) {
	copies := 1.0
	if m.Broadcast {
		copies = float64(v.Partitions)
	}
	if !m.Probe {
		n = min(right.rows, s.keys) * copies
	}
	// A stream grows without a limit, so its keys matter little beside its rows.
	if s.temporal || left.unmoved {
		return n
	}
	return n + min(left.rows, s.keys*copies)
}

// shuffleCost is the cost of sending a row to another partition. A stream may grow without a limit, and a hot key would limit its rate.
func (s joinSide) shuffleCost() float64 {
	if s.unmoved {
		return 0.5
	}
	return 0.1
}

// sideOf estimates a relation. equal has those of its columns that are joined by an equality.
func (a *rewriter) sideOf(r *tree.Rel, equal tree.IDSet) joinSide {
	if side, ok := a.joins.sides[r]; ok {
		return side
	}
	side, empty := joinSide{size: a.sizeOf(r), small: true}, true
	r.Walk(func(r *tree.Rel) {
		if r.Kind == tree.RelScan {
			o := r.Scan.Object
			known := a.joins.count(o.ID) > 0
			empty = empty && !known
			side.small = side.small && known && o.Plan != nil && r.Scan.Kind == plan.ScanView && (o.Table || o.Plan.Growth() == plan.GrowthBounded)
		}
		side.small = side.small && !slices.Contains([]tree.RelKind{tree.RelShared, tree.RelUnnest, tree.RelRecursive, tree.RelWorking}, r.Kind)
	})
	if empty && side.all > assumedKeys && r.AtMostOne(equal) {
		side.size = size{max(side.rows*assumedKeys/side.all, 1), assumedKeys}
	}
	for slices.Contains([]tree.RelKind{tree.RelFilter, tree.RelExtend, tree.RelBarrier, tree.RelUnnest}, r.Kind) || r.Kind == tree.RelWindow && r.Window.Kind != tree.WindowSession {
		r = r.In[0]
	}
	side.unmoved = r.Kind == tree.RelScan && r.Scan.Kind == plan.ScanStream
	return side
}

// equalTo returns the columns of one relation that conditions equate with expressions over another, or over any other if that is nil.
func equalTo(mine, other tree.IDSet, preds []*tree.Node) tree.IDSet {
	equal := tree.IDSet{}
	for _, n := range preds {
		if own, rest, ok := tree.SplitEquality(n, mine); ok && own != nil && own.Kind == plan.ExprCol && (other == nil || other.Touches(rest) && other.Within(rest)) {
			equal[own.Col] = true
		}
	}
	return equal
}

// probedKey returns the key of a relation that only filters a table or view that can be probed, and otherwise nil.
func probedKey(r *tree.Rel) []int {
	if scan := shown(r); scan != nil && scan.Object.Plan != nil && scan.Object.Plan.PlacementInKey() != nil && slices.Equal(scan.Object.Key, scan.Object.Plan.Key) {
		return keyOfRows(scan)
	}
	return nil
}

func isKeyed(r *tree.Rel, equal tree.IDSet) bool {
	key := probedKey(r)
	return key != nil && equal.HasAll(key)
}

// chooseMethod chooses the method of a join whose order is given: an outer, semi, anti or temporal join.
func (a *rewriter) chooseMethod(r *tree.Rel) {
	v, temporal := a.joins, r.Kind == tree.RelTemporal
	if v == nil || a.joinsByTime(r.In) || temporal && r.Temporal.ByTime ||
		!temporal && !slices.Contains([]plan.JoinKind{plan.JoinLeft, plan.JoinSemi, plan.JoinAnti}, r.Join) {
		return
	}
	equal := equalTo(tree.SetOf(r.In[1].Outs()), tree.SetOf(r.In[0].Outs()), r.Preds)
	if len(equal) == 0 {
		return
	}
	s := &joinStep{left: a.sideOf(r.In[0], tree.IDSet{}), right: a.sideOf(r.In[1], equal), kind: r.Join, temporal: temporal, keyed: isKeyed(r.In[1], equal), indexed: probedIndex(r.In[1], equal) != nil}
	s.rows, s.keys = s.left.rows, min(s.left.all, s.right.all)
	if s.kind == plan.JoinLeft && !r.In[1].AtMostOne(equal) {
		s.rows = max(s.rows, s.right.rows)
	}
	var best joinSide
	for i, m := range v.methodsFor(v.identify(r.In[1]), s) {
		if side := v.joined(s, m); i == 0 || side.cost < best.cost {
			best, r.Method = side, m
		}
	}
	v.record(r.In[0], plan.JoinMethod{})
	v.record(r.In[1], r.Method)
	v.finish(r, best)
}

// joinsByTime reports whether several relations have times. The order of their joins then decides which rows expire, and which are late.
func (a *rewriter) joinsByTime(parts []*tree.Rel) bool {
	timed := 0
	for _, p := range parts {
		if slices.ContainsFunc(p.Outs(), func(id int) bool { c := a.Cols.Of(id); return c.Timed || c.ByTick || c.Window != nil }) {
			timed++
		}
	}
	return timed > 1
}
