package inherit

import (
	"slices"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/plan"
)

// isHashJoin reports whether an operator is a join of two or more inputs whose result depends only on their current rows.
func isHashJoin(op *plan.Op) bool { return op.Join != nil || op.MultiJoin != nil }

// joinKey is a list of columns by which an input is joined.
type joinKey struct {
	columns   []int
	keepsNull bool // rows with a NULL in it affect the result
}

func keysOf(op *plan.Op, input int) (keys []joinKey) {
	if j := op.Join; j != nil {
		dropped := j.Kind == plan.JoinInner || j.Kind == []plan.JoinKind{plan.JoinRight, plan.JoinLeft}[input]
		return []joinKey{{[][]int{j.LeftKeys, j.RightKeys}[input], !dropped}}
	}
	if op.MultiJoin == nil {
		return nil
	}
	for i, e := range op.MultiJoin.Edges {
		if i+1 == input {
			keys = append(keys, joinKey{e.Keys, false})
		} else if e.Parent == input {
			keys = append(keys, joinKey{e.ParentKeys, e.Outer})
		}
	}
	return keys
}

// missingNullKeys compares the rows that an old join has stored of a side with those that a new one needs of an input. If the old one lacks
// rows that matter, it returns the columns in which these have a NULL. ok is false if they cannot be described that way.
func missingNullKeys(old *node, side int, n *node, input int) (columns []int, ok bool) {
	if old.op.Join == nil {
		return nil, true
	}
	if old.op.Join.NullsEqual || n.op.Join != nil && n.op.Join.NullsEqual {
		return nil, false
	}
	for _, k := range keysOf(n.op, input) {
		if !slices.EqualFunc(keysOf(old.op, side)[0].columns, k.columns, sameKey(old.inputs[side].cols, n.inputs[input].cols)) {
			continue
		}
		if columns, ok = k.columns, true; !k.keepsNull {
			return nil, true
		}
	}
	return columns, ok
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

// reloadShares returns the feeds from which a multi-way join of a wider copy builds its state, or nil, and the spread of its output. An entry can
// have rows of several partitions, so the rows are divided instead.
func (n *node) reloadShares(from []spread) (feeds []Feed, _ spread) {
	from = slices.Clone(from)
	for i, in := range slices.Backward(n.inputs) {
		feed := storedFeed(n, i, in, &Mapping{Exprs: columnExprs(in.op.Schema)})
		feed.Late, feed.Stored.Share = false, &Share{Hashed: from[i].within(batch.AllColumns(len(in.cols)))}
		switch kind := from[i].kind; {
		case !in.readOnce, in.op.MultiJoin != nil, kind == unknown, kind == byHash && feed.Stored.Share.Hashed == nil:
			return nil, spread{}
		case kind == everywhere:
			feed.Stored.Share, from[i] = nil, spread{kind: from[0].kind, columns: make([][]int, len(from[0].columns))}
		}
		feeds = append(feeds, *feed)
	}
	return feeds, n.spreadFrom(from)
}
