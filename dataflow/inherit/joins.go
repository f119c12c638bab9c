package inherit

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/plan"
)

// isHashJoin reports whether an operator is a join of two or more inputs whose result depends only on their current rows.
func isHashJoin(op *plan.Op) bool { return op.Join != nil || op.MultiJoin != nil }

// joinKey is a list of columns by which an input is joined.
type joinKey struct {
	columns   []int
	keepsNull bool  // rows with a NULL in it affect the result
	lacksNull *bool // see plan.JoinEdge.LacksNulls; nil for a join of two inputs, which never stores such rows
}

func keysOf(op *plan.Op, input int) (keys []joinKey) {
	if j := op.Join; j != nil {
		dropped := j.Kind == plan.JoinInner || j.Kind == []plan.JoinKind{plan.JoinRight, plan.JoinLeft}[input]
		return []joinKey{{[][]int{j.LeftKeys, j.RightKeys}[input], !dropped, nil}}
	}
	if op.MultiJoin == nil {
		return nil
	}
	for i := range op.MultiJoin.Edges {
		if e := &op.MultiJoin.Edges[i]; i+1 == input {
			keys = append(keys, joinKey{e.Keys, false, &e.LacksNulls[1]})
		} else if e.Parent == input {
			keys = append(keys, joinKey{e.ParentKeys, e.Outer, &e.LacksNulls[0]})
		}
	}
	return keys
}

// unstoredNullKeys finds the keys of a side for which an old join may lack the rows with a NULL. For each, it returns the keys of an input of a new
// join that have the same columns.
func unstoredNullKeys(old *node, side int, n *node, input int) (gaps [][]joinKey) {
	for _, was := range keysOf(old.op, side) {
		if was.lacksNull == nil || *was.lacksNull {
			gaps = append(gaps, slices.DeleteFunc(keysOf(n.op, input), func(k joinKey) bool {
				return !slices.EqualFunc(was.columns, k.columns, sameKey(old.inputs[side].cols, n.inputs[input].cols))
			}))
		}
	}
	return gaps
}

// missingNullKeys compares the rows that an old join has stored of a side with those that a new one needs of an input. If the old one lacks
// rows that matter, it returns the columns in which these have a NULL. ok is false if they cannot be described that way.
func missingNullKeys(old *node, side int, n *node, input int) (columns []int, ok bool) {
	for _, same := range unstoredNullKeys(old, side, n, input) {
		if len(same) == 0 || matchesNulls(old.op) || matchesNulls(n.op) {
			return nil, false
		}
		if !slices.ContainsFunc(same, func(k joinKey) bool { return !k.keepsNull }) {
			columns = append(columns, same[0].columns...)
		}
	}
	return columns, true
}

func matchesNulls(op *plan.Op) bool { return op.Join != nil && op.Join.NullsEqual }

// markLackingNulls sets plan.JoinEdge.LacksNulls for a multi-way join that takes over the rows of old joins.
func (c *comparison) markLackingNulls(n *node) {
	if n.old != nil {
		for i, e := range n.old.op.MultiJoin.Edges {
			n.op.MultiJoin.Edges[i].LacksNulls = e.LacksNulls
		}
		return
	}
	for input, in := range n.inputs {
		feed := cmp.Or(c.feeds[in], c.partialFeeds[in])
		if feed == nil || feed.Stored == nil {
			continue
		}
		old := c.oldNodes[slices.IndexFunc(c.oldNodes, func(o *node) bool { return o.stage == feed.Stored.Stage && o.index == feed.Stored.Op })]
		for _, k := range slices.Concat(unstoredNullKeys(old, feed.Stored.Input, n, input)...) {
			*k.lacksNull = !k.keepsNull // otherwise the loss is reported now
		}
	}
}

// probesAlike reports whether a join can do without the right rows if the old one has not stored them.
func probesAlike(n, old *node) bool { return old.op.Probe == nil || n.op.Probe != nil }

// mayProbe reports whether a join of the new plan keeps its plan.Op.Probe. The runtime looks up no rows for those that come from the old view,
// so a join that must emit their matches stores its right side.
func (c *comparison) mayProbe(n *node) bool {
	if n.old != nil {
		return n.old.op.Probe != nil
	}
	return !slices.ContainsFunc(n.inputs, func(in *node) bool { return c.feeds[in] != nil || c.partialFeeds[in] != nil })
}

// reloadShares returns the feeds from which a join of a wider copy builds its state, or nil, and the distribution of its output. The first input comes last.
func (n *node) reloadShares(ops []plan.Op, from []distribution) (feeds []Feed, _ distribution) {
	from = slices.Clone(from)
	for i, in := range slices.Backward(n.inputs) {
		if n.op.Probe != nil && i == 1 {
			continue
		}
		rows, stored := storedAsInput(ops, n, i)
		if rows == nil {
			return nil, distribution{}
		}
		feed := storedFeed(n, i, in, rows)
		feed.Late, feed.LooksUp, feed.Stored.Share = false, n.op.Probe != nil, &Share{Hashed: from[i].within(stored)}
		switch kind := from[i].kind; {
		case !in.readOnce, in.op.MultiJoin != nil, kind == unknown, kind == byHash && feed.Stored.Share.Hashed == nil:
			return nil, distribution{}
		case kind == everywhere:
			feed.Stored.Share, from[i] = nil, distribution{kind: from[0].kind, columns: make([][]int, len(from[0].columns))}
		}
		feeds = append(feeds, *feed)
	}
	return feeds, n.distributionFrom(from)
}

// storedAsInput returns the mapping that turns the stored rows of a join back into an input, or nil, and the stored columns. The join uses no others.
func storedAsInput(ops []plan.Op, n *node, input int) (_ *Mapping, columns []int) {
	stored, _ := dataflow.StoredInput(ops, n.index, input) // an invalid plan has no state
	if stored == nil {
		return nil, nil
	}
	m := &Mapping{}
	for c, f := range n.inputs[input].op.Schema {
		switch at := slices.Index(stored.Columns, c); {
		case at >= 0:
			m.Exprs = append(m.Exprs, columnExpr(at, f.Type))
		case isJoinKey(n, input, c):
			return nil, nil
		default:
			m.Exprs = append(m.Exprs, nullExpr(f.Type))
		}
	}
	return m, stored.Columns
}
