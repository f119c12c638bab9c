package inherit

import (
	"slices"

	"github.com/millrace/millrace/dataflow/aggregate"
	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/ring"
)

// A view's new width is a multiple of the old one. Partition p of the wider copy therefore gets all its state from partition p mod the old width.

// Share says which part of the old partition's state or rows a partition of a wider copy takes.
type Share struct {
	// Hashed, if not empty, lists the columns of a key or a row whose hash selects the partition. Otherwise everything stays in its partition.
	Hashed []int `json:"hashed,omitempty"`
	// Broadcast says that every partition needs all that belongs to the second input.
	Broadcast bool `json:"broadcast,omitempty"`
}

// Position is the partition of a wider copy.
type Position struct{ Partition, Width, OldWidth int }

// inShare returns the rowPredicate for a share.
func (at Position) inShare(share *Share) rowPredicate {
	var picked []bool
	var key []byte
	return func(rows *record.Delta) ([]bool, error) {
		picked = picked[:0]
		for i := range rows.N {
			if len(share.Hashed) == 0 {
				picked = append(picked, at.Partition < at.OldWidth)
				continue
			}
			key = record.AppendPartitionKey(key[:0], rows, share.Hashed, i)
			picked = append(picked, int(ring.Partition(key, at.Width)) == at.Partition)
		}
		return picked, nil
	}
}

// distribution says in which partitions the rows of a node are.
type distribution struct {
	kind    distributionKind
	columns [][]int // of byHash: for each column of the hashed key, the output columns that have it
}

type distributionKind int

const (
	unknown    distributionKind = iota
	byHash                      // by the hash of a key
	single                      // in the keyless partition, which a widening does not move
	anywhere                    // a row is retracted only by the partition that has it
	everywhere                  // broadcast
)

// Widen returns the steps by which a wider copy of a view takes over all its state, or nil if some of that cannot be divided. inputs returns the
// plan of a view or table that the plan scans. With lostInput, the steps may give other rows, which the caller must detect: an outer join has not
// stored those with a NULL key.
func Widen(p *plan.Plan, inputs func(object uint64) *plan.Plan, lostInput bool) Steps {
	steps, nodes, distributions := make(Steps, len(p.Stages)), nodesOf(p), map[*node]distribution{}
	for _, n := range nodes {
		s, from := &steps[n.stage], distributionsOf(n.inputs, distributions)
		switch s.Silent = n.stage != len(steps)-1; {
		case n.op.Kind == plan.OpScan:
			s.Skipped, distributions[n] = append(s.Skipped, n.index), distributionOfScan(n.op.Scan, inputs)
		case n.op.Kind == plan.OpInput:
			s.Skipped, distributions[n] = append(s.Skipped, n.index), distributionOfExchange(p.Stages[n.op.Input.Stage].Exchange, from[0])
		case !n.hasState() && !n.isDedup():
			distributions[n] = n.distributionFrom(from)
		case n.op.MultiJoin != nil: // an entry can have rows of several partitions
			feeds, out := n.reloadShares(p.Stages[n.stage].Ops, from)
			if feeds == nil {
				return nil
			}
			s.Feeds, distributions[n] = append(s.Feeds, feeds...), out
		default:
			share, out := n.shareOf(p.Stages[n.stage].Ops, from)
			if share == nil {
				return nil
			}
			s.Kept, distributions[n] = append(s.Kept, Kept{Op: n.index, FromStage: n.stage, FromOp: n.index, Share: share}), out
		}
	}
	last, top := &steps[len(steps)-1], nodes[len(nodes)-1]
	if last.Share = shareOfRows(p, distributions[top]); last.Share != nil {
		last.Output = sameRows(p)
		return steps
	}
	// The rows do not show where they belong, so they are computed from the last operator with state.
	for !top.hasState() && top.op.Kind != plan.OpInput && len(top.inputs) == 1 {
		top = top.inputs[0]
	}
	kept := slices.IndexFunc(last.Kept, func(k Kept) bool { return k.Op == top.index })
	switch g := grouping(top.op); {
	case p.Retention > 0:
		return nil
	case g != nil && aggregate.CanReplay(g):
		last.Kept[kept].Replay = true
	case !lostInput || !isHashJoin(top.op) || top.op.HasTTL() || p.IsAppendOnly():
		return nil
	case top.op.Join != nil:
		feeds, _ := top.reloadShares(p.Stages[top.stage].Ops, distributionsOf(top.inputs, distributions))
		if feeds == nil {
			return nil
		}
		last.Kept, last.Feeds = slices.Delete(last.Kept, kept, kept+1), append(last.Feeds, feeds...)
	}
	return steps
}

func distributionsOf(nodes []*node, all map[*node]distribution) (out []distribution) {
	for _, n := range nodes {
		out = append(out, all[n])
	}
	return out
}

func distributionOfScan(scan *plan.Scan, inputs func(object uint64) *plan.Plan) distribution {
	if scan.Kind == plan.ScanStream {
		return distribution{kind: anywhere}
	}
	input := inputs(scan.Object)
	switch {
	case input.Placed == nil && input.IsAppendOnly():
		return distribution{kind: anywhere}
	case input.Placed == nil:
		return distribution{}
	case len(input.Placed.Cols) == 0:
		return distribution{kind: single}
	}
	s := distribution{kind: byHash, columns: make([][]int, len(input.Placed.Cols))}
	for k, same := range input.Placed.Cols {
		for c, name := range scan.Columns {
			if slices.Contains(same, input.Output.Index(name)) {
				s.columns[k] = append(s.columns[k], c)
			}
		}
	}
	return s
}

func distributionOfExchange(x *plan.Exchange, from distribution) distribution {
	switch {
	case x.Local:
		return from
	case x.Broadcast:
		return distribution{kind: everywhere}
	case len(x.Key) == 0:
		return distribution{kind: single}
	}
	s := distribution{kind: byHash}
	for _, c := range x.Key {
		s.columns = append(s.columns, []int{c})
	}
	return s
}

// distributionFrom returns the distribution of a node that leaves the rows of its inputs in their partitions.
func (n *node) distributionFrom(from []distribution) distribution {
	out := distribution{kind: from[0].kind, columns: make([][]int, len(from[0].columns))}
	if slices.ContainsFunc(from, func(s distribution) bool { return s.kind != out.kind || len(s.columns) != len(out.columns) }) {
		if n.appends {
			return distribution{kind: anywhere}
		}
		return distribution{}
	}
	for k := range out.columns {
		for c := range n.op.Schema {
			has := !slices.ContainsFunc(from, func(s distribution) bool { return !slices.Contains(s.columns[k], c) })
			if n.op.Kind != plan.OpUnion {
				input, column, ok := n.origin(c)
				has = ok && input < len(from) && slices.Contains(from[input].columns[k], column)
			}
			if has {
				out.columns[k] = append(out.columns[k], c)
			}
		}
	}
	return out
}

// shareOf returns how the state of a node is divided, or nil, and the distribution of its output.
func (n *node) shareOf(ops []plan.Op, from []distribution) (*Share, distribution) {
	if !slices.ContainsFunc(from, func(s distribution) bool { return s.kind != single }) {
		return &Share{}, distribution{kind: single}
	}
	layout, _, ok := layoutOf(ops, n.index)
	if !ok {
		return nil, distribution{}
	}
	stays := from[0].kind == single || from[0].kind == anywhere
	if len(from) == 2 && from[1].kind == everywhere {
		if !stays && !isLookup(n.op) { // the left rows of one join key are stored together, wherever they belong
			return nil, distribution{}
		}
		return &Share{Broadcast: true}, n.distributionFrom(from[:1])
	}
	if !slices.ContainsFunc(from, func(s distribution) bool { return s.kind != byHash }) {
		if hashed := from[0].within(layout.Keys[0]); hashed != nil {
			return &Share{Hashed: hashed}, n.distributionFrom(from)
		}
	}
	if (n.holdsRows() || n.op.Kind == plan.OpReached) && (stays || n.inputs[0].appends) {
		return &Share{}, distribution{kind: anywhere}
	}
	return nil, distribution{}
}

// within returns the positions of the hashed key in a list of columns, or nil if that lacks one.
func (s distribution) within(columns []int) (positions []int) {
	for _, same := range s.columns {
		at := slices.IndexFunc(columns, func(c int) bool { return slices.Contains(same, c) })
		if at < 0 {
			return nil
		}
		positions = append(positions, at)
	}
	return positions
}

// shareOfRows returns how the rows of a view are divided, or nil.
func shareOfRows(p *plan.Plan, s distribution) *Share {
	if hashed := s.within(batch.AllColumns(len(p.Output))); hashed != nil {
		return &Share{Hashed: hashed}
	}
	if s.kind == single || p.Placed == nil && (s.kind == anywhere || p.IsAppendOnly()) {
		return &Share{}
	}
	return nil
}

// sameRows returns the mapping that passes the rows of a view to another one with the same plan.
func sameRows(p *plan.Plan) *Mapping {
	m := &Mapping{Exprs: columnExprs(p.Output)}
	switch {
	case p.RetainsChanges():
		m.Exprs = append(m.Exprs, booleanExpr(false))
	case p.Stamped():
		m.Exprs = append(m.Exprs, columnExpr(len(p.Output), record.BigInt))
	}
	return m
}
