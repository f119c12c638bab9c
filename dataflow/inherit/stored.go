package inherit

import (
	"slices"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// A join or a top-N stores rows of its inputs, which a new operator can read in place of the removed ones. It is *reloaded* if it differs only in
// its columns, and then counts as kept. Otherwise it is *restored*, and its output is computed again.

// storedRelation describes the rows that an operator of the old plan has stored of an input. ok is false if they do not suffice for an input of n.
func storedRelation(p *plan.Plan, old *node, side int, n *node, input int) (_ relation, ok bool) {
	if old.op.Kind != n.op.Kind && !(isHashJoin(old.op) && isHashJoin(n.op)) || n.op.HasTTL() || !n.inputs[input].readOnce || !selectsAlike(old, side, n, input) {
		return relation{}, false
	}
	stored, _ := dataflow.StoredInput(p.Stages[old.stage].Ops, old.index, side) // an invalid plan has no state
	if stored == nil {
		return relation{}, false
	}
	was := old.inputs[side]
	return relation{was.rows, pick(was.cols, stored.Columns...), was.place}, true
}

// selectsAlike reports whether a new operator would store no row of an input that an old one of its kind has left out.
func selectsAlike(old *node, side int, n *node, input int) bool {
	if isHashJoin(n.op) {
		_, ok := missingNullKeys(old, side, n, input)
		return ok
	}
	was, is := old.inputs[side].cols, n.inputs[input].cols
	same := sameKey(was, is)
	before, top := old.op.TopN, n.op.TopN
	return top != nil && top.Func == before.Func && top.Offset <= 0 && top.Limit >= 0 && top.Limit <= before.Limit &&
		slices.EqualFunc(before.Keys, top.Keys, same) && slices.EqualFunc(before.Order, top.Order, func(a, b plan.SortKey) bool {
		// Numbers sort differently as text, which does not matter for the key of the group.
		sameOrder := same(a.Col, b.Col) && (is[b.Col].typ != record.Text || was[a.Col].typ == record.Text || slices.Contains(top.Keys, b.Col))
		a.Col = b.Col
		return sameOrder && a == b
	})
}

// sameKey returns a function that compares an old column with a new one.
func sameKey(was, is []*term) func(a, b int) bool {
	return func(a, b int) bool { return was[a].id == is[b].id || is[b].wasKey(was[a]) }
}

func storedFeed(old *node, side int, to *node, m *Mapping) *Feed {
	return &Feed{Op: to.index, Rows: *m, Stored: &StoredInput{Stage: old.stage, Op: old.index, Input: side}, Late: to.appends}
}

// restore gives an input of an operator without state the rows that an old operator has stored, if there is one.
func (c *comparison) restore(n *node, input int) {
	in := n.inputs[input]
	switch feed := c.restoringFeed(n, input); {
	case feed == nil:
	case len(feed.NullKeys) == 0:
		c.feeds[in] = feed
	case len(in.op.Inputs) == 0 && in.appends: // the rows with a NULL key matter, and only the input has them
		c.partialFeeds[in] = feed
	}
}

func (c *comparison) restoringFeed(n *node, input int) *Feed {
	// A temporal join needs all its right rows before the first left one, and feeds have another order.
	if slices.ContainsFunc(c.next.Plan.Stages[n.stage].Ops, func(op plan.Op) bool { return op.Kind == plan.OpTemporalJoin }) {
		return nil
	}
	in := n.inputs[input]
	for _, old := range c.oldNodes {
		for side, was := range old.inputs {
			from, ok := storedRelation(c.old.Plan, old, side, n, input)
			if !ok || side == 1 && old.op.Probe != nil {
				continue
			}
			if c.Retyped && was.appends && old.stage == n.stage && old.index == n.index && side == input {
				from.rows.conditions = in.rows.conditions // they have the same text, and the old rows have passed them
			}
			// A top-N no longer has the rows that would follow those that a filter removes.
			if m := derive(from, in.relation, len(in.cols), in.need); m != nil && (m.Filter == nil || isHashJoin(n.op)) {
				feed := storedFeed(old, side, in, m)
				feed.NullKeys, _ = missingNullKeys(old, side, n, input)
				return feed
			}
		}
	}
	return nil
}

// tryReload sets n.match if the operator has the rows of an old one, with other columns.
func (m *matcher) tryReload(n, old *node) bool {
	if m.Retyped || !hasSameRows(n, old) || !probesAlike(n, old) {
		return false
	}
	found, missing := match{old: old}, []bool(nil)
	for side, in := range n.inputs {
		from, ok := storedRelation(m.oldPlan, old, side, n, side)
		if !ok || in.reload != nil { // a feed would suspend that input
			return false
		}
		// Continue gives NULL to the columns that were not stored. A retraction would have their values, and miss its row.
		need := slices.Clone(in.need)
		for c, t := range in.cols {
			_, known := (&rewriter{columns: from.cols}).rewrite(t, nil)
			null := need[c] && (t.isNull || !known && m.Continue && in.appends && !isJoinKey(n, side, c))
			need[c], missing = need[c] && !null, append(missing, null)
		}
		mapping := derive(from, in.relation, len(in.cols), need)
		if mapping == nil {
			return false
		}
		found.reload = slices.Insert(found.reload, 0, *storedFeed(old, side, in, mapping)) // the first input is the largest
	}
	for c, null := range missing {
		n.cols[c].isNull, found.changed = null, found.changed || null
	}
	if n.match, n.describedAsOld = found, found.changed; n.op.TopN != nil {
		describeAsOldTopN(n, old)
	}
	return true
}

// isJoinKey reports whether a column of an input is a key of a join. A join stores the other columns of its condition in any case.
func isJoinKey(n *node, side, column int) bool {
	return slices.ContainsFunc(keysOf(n.op, side), func(k joinKey) bool { return slices.Contains(k.columns, column) })
}

// hasSameRows reports whether a join or a top-N has the rows of an old one, provided that it selectsAlike.
func hasSameRows(n, old *node) bool {
	if was, top := old.op.TopN, n.op.TopN; was != nil && top != nil {
		numbered := top.Place && top.Func == plan.RankRowNumber && top.Limit > 1 // the columns decide the numbers of rows that tie
		return top.Limit == was.Limit && top.Expire == nil && !numbered && inputsFit(n, old, true)
	}
	return isHashJoin(old.op) && isHashJoin(n.op) && n.rows.id() == old.rows.id()
}

// describeAsOldTopN describes the output of a top-N by that of an old one, whose description includes all its columns.
func describeAsOldTopN(n, old *node) {
	n.rows, n.describedAsOld = old.rows, true
	for c, t := range n.inputs[0].cols {
		if at := indexOf(old.inputs[0].cols, t); at >= 0 {
			n.cols[c].id = old.cols[at].id
		}
	}
	if n.op.TopN.Place && old.op.TopN.Place {
		n.cols[len(n.cols)-1].id = old.cols[len(old.cols)-1].id
	}
}
