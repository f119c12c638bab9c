package planner

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql/tree"
)

// viewJoins collects the choices for the joins of a view, and repeats those of the view that it replaces.
type viewJoins struct {
	tree.JoinOptions
	scans map[int]plan.JoinedRelation // by the first column of the leaf, which numbers them in the order of the text
	// losesInput is set if the view may outlive its input. It can then be widened only by dividing its state, which is impossible for rows
	// that are partitioned by one key and stored by another.
	losesInput bool

	sides   map[*tree.Rel]joinSide // of the joins that have been planned
	choices []plan.JoinChoice
	cost    float64
}

// beginJoins sets joins if those of a query are to be planned by their costs. A TTL and a recursion need the joins as they are written.
func (a *rewriter) beginJoins(q *tree.Query) {
	if !a.Live || a.View.Joins == nil || a.View.StateTTL > 0 {
		return
	}
	v := &viewJoins{JoinOptions: *a.View.Joins, scans: map[int]plan.JoinedRelation{}, sides: map[*tree.Rel]joinSide{}, losesInput: a.View.Retention > 0}
	streams, uses, recursive := map[uint64]bool{}, map[uint64]int{}, false
	a.WalkAll(q.Rel, func(r *tree.Rel) {
		if recursive = recursive || r.Kind == tree.RelRecursive; len(r.In) > 0 || len(r.Outs()) == 0 {
			return
		}
		var leaf plan.JoinedRelation
		if r.Kind == tree.RelScan {
			o := r.Scan.Object
			leaf.Object, leaf.Name, streams[o.ID] = o.ID, o.Name, a.AppendOnly(r)
			v.losesInput = v.losesInput || streams[o.ID] || o.Plan != nil && o.Plan.Retention > 0
		}
		leaf.Use = uses[leaf.Object]
		uses[leaf.Object]++
		v.scans[r.Outs()[0]] = leaf
	})
	if recursive {
		return
	}
	a.joins = v
	a.RowsOf = func(object uint64) int64 {
		if streams[object] {
			return max(v.count(object), assumedRows)
		}
		return cmp.Or(v.count(object), assumedRows)
	}
}

func (v *viewJoins) count(object uint64) int64 {
	if v.Rows == nil {
		return 0
	}
	return v.Rows(object)
}

func (v *viewJoins) identify(r *tree.Rel) plan.JoinedRelation {
	var leaves []int
	r.Walk(func(r *tree.Rel) {
		if len(r.In) == 0 && len(r.Outs()) > 0 {
			leaves = append(leaves, r.Outs()[0])
		}
	})
	if leaves == nil {
		return plan.JoinedRelation{}
	}
	id := v.scans[slices.Min(leaves)]
	id.Scans = len(leaves)
	return id
}

// earlier returns the index of a relation in Earlier, or -1. Without exact, a relation that only begins with the same scan will do.
func (v *viewJoins) earlier(id plan.JoinedRelation, exact bool) int {
	return slices.IndexFunc(v.Earlier, func(c plan.JoinChoice) bool {
		return (c.Object == id.Object || c.Name == id.Name) && c.Use == id.Use && (!exact || c.Scans == id.Scans)
	})
}

// methodsFor is methods, unless the replaced view has joined the same relation.
func (v *viewJoins) methodsFor(right plan.JoinedRelation, s *joinStep) []plan.JoinMethod {
	if at := v.earlier(right, true); at >= 0 && (s.swaps || !v.Earlier[at].Swapped) {
		return []plan.JoinMethod{v.Earlier[at].JoinMethod}
	}
	return v.methods(s)
}

// earlierOrder sorts an order of relations as the replaced view has joined them, with the new ones last. It returns nil if all are new.
func (v *viewJoins) earlierOrder(ids []plan.JoinedRelation, order []int) []int {
	ranks := make([]uint, len(ids))
	for i, id := range ids {
		at := v.earlier(id, true)
		if at < 0 {
			at = v.earlier(id, false)
		}
		ranks[i] = uint(at)
	}
	if int(slices.Min(ranks)) < 0 {
		return nil
	}
	return slices.SortedStableFunc(slices.Values(order), func(a, b int) int { return cmp.Compare(ranks[a], ranks[b]) })
}

func (v *viewJoins) record(r *tree.Rel, m plan.JoinMethod) {
	v.choices = append(v.choices, plan.JoinChoice{JoinedRelation: v.identify(r), JoinMethod: m})
}

// finish counts the cost of a join, and keeps its estimate for the joins above it.
func (v *viewJoins) finish(r *tree.Rel, side joinSide) {
	v.cost, side.cost = v.cost+side.cost, 0
	v.sides[r] = side
}
