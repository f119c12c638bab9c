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

// picker returns the picker for a share.
func (at Position) picker(share *Share) picker {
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

// spread says in which partitions the rows of a node are.
type spread struct {
	kind    spreadKind
	columns [][]int // of byHash: for each column of the hashed key, the output columns that have it
}

type spreadKind int

const (
	unknown    spreadKind = iota
	byHash                // by the hash of a key
	single                // in the keyless partition, which a widening does not move
	anywhere              // a row is retracted only by the partition that has it
	everywhere            // broadcast
)

// Widen returns the steps by which a wider copy of a view takes over all its state, or nil if some of that cannot be divided. inputs returns the
// plan of a view or table that the plan scans. With lostInput, the steps may give other rows, which the caller must detect: an outer join has not
// stored those with a NULL key.
func Widen(p *plan.Plan, inputs func(object uint64) *plan.Plan, lostInput bool) Steps {
	steps, nodes, spreads := make(Steps, len(p.Stages)), nodesOf(p), map[*node]spread{}
	for _, n := range nodes {
		s, from := &steps[n.stage], spreadsOf(n.inputs, spreads)
		switch s.Silent = n.stage != len(steps)-1; {
		case n.op.Kind == plan.OpScan:
			s.Skipped, spreads[n] = append(s.Skipped, n.index), spreadOfScan(n.op.Scan, inputs)
		case n.op.Kind == plan.OpInput:
			s.Skipped, spreads[n] = append(s.Skipped, n.index), spreadOfExchange(p.Stages[n.op.Input.Stage].Exchange, from[0])
		case !n.hasState() && !n.isDedup():
			spreads[n] = n.spreadFrom(from)
		case n.op.MultiJoin != nil: // an entry can have rows of several partitions
			feeds, out := n.reloadShares(p.Stages[n.stage].Ops, from)
			if feeds == nil {
				return nil
			}
			s.Feeds, spreads[n] = append(s.Feeds, feeds...), out
		default:
			share, out := n.shareOf(p.Stages[n.stage].Ops, from)
			if share == nil {
				return nil
			}
			s.Kept, spreads[n] = append(s.Kept, Kept{Op: n.index, FromStage: n.stage, FromOp: n.index, Share: share}), out
		}
	}
	last, top := &steps[len(steps)-1], nodes[len(nodes)-1]
	if last.Share = shareOfRows(p, spreads[top]); last.Share != nil {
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
		feeds, _ := top.reloadShares(p.Stages[top.stage].Ops, spreadsOf(top.inputs, spreads))
		if feeds == nil {
			return nil
		}
		last.Kept, last.Feeds = slices.Delete(last.Kept, kept, kept+1), append(last.Feeds, feeds...)
	}
	return steps
}

func spreadsOf(nodes []*node, all map[*node]spread) (out []spread) {
	for _, n := range nodes {
		out = append(out, all[n])
	}
	return out
}

func spreadOfScan(scan *plan.Scan, inputs func(object uint64) *plan.Plan) spread {
	if scan.Kind == plan.ScanStream {
		return spread{kind: anywhere}
	}
	input := inputs(scan.Object)
	switch {
	case input.Placed == nil && input.IsAppendOnly():
		return spread{kind: anywhere}
	case input.Placed == nil:
		return spread{}
	case len(input.Placed.Cols) == 0:
		return spread{kind: single}
	}
	s := spread{kind: byHash, columns: make([][]int, len(input.Placed.Cols))}
	for k, same := range input.Placed.Cols {
		for c, name := range scan.Columns {
			if slices.Contains(same, input.Output.Index(name)) {
				s.columns[k] = append(s.columns[k], c)
			}
		}
	}
	return s
}

func spreadOfExchange(x *plan.Exchange, from spread) spread {
	switch {
	case x.Local:
		return from
	case x.Broadcast:
		return spread{kind: everywhere}
	case len(x.Key) == 0:
		return spread{kind: single}
	}
	s := spread{kind: byHash}
	for _, c := range x.Key {
		s.columns = append(s.columns, []int{c})
	}
	return s
}

// spreadFrom returns the spread of a node that leaves the rows of its inputs in their partitions.
func (n *node) spreadFrom(from []spread) spread {
	out := spread{kind: from[0].kind, columns: make([][]int, len(from[0].columns))}
	if slices.ContainsFunc(from, func(s spread) bool { return s.kind != out.kind || len(s.columns) != len(out.columns) }) {
		if n.appends {
			return spread{kind: anywhere}
		}
		return spread{}
	}
	for k := range out.columns {
		for c := range n.op.Schema {
			has := !slices.ContainsFunc(from, func(s spread) bool { return !slices.Contains(s.columns[k], c) })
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

// shareOf returns how the state of a node is divided, or nil, and the spread of its output.
func (n *node) shareOf(ops []plan.Op, from []spread) (*Share, spread) {
	if !slices.ContainsFunc(from, func(s spread) bool { return s.kind != single }) {
		return &Share{}, spread{kind: single}
	}
	layout, _, ok := layoutOf(ops, n.index)
	if !ok {
		return nil, spread{}
	}
	stays := from[0].kind == single || from[0].kind == anywhere
	if len(from) == 2 && from[1].kind == everywhere {
		if !stays && !isLookup(n.op) { // the left rows of one join key are stored together, wherever they belong
			return nil, spread{}
		}
		return &Share{Broadcast: true}, n.spreadFrom(from[:1])
	}
	if !slices.ContainsFunc(from, func(s spread) bool { return s.kind != byHash }) {
		if hashed := from[0].within(layout.Keys[0]); hashed != nil {
			return &Share{Hashed: hashed}, n.spreadFrom(from)
		}
	}
	if (n.holdsRows() || n.op.Kind == plan.OpReached) && (stays || n.inputs[0].appends) {
		return &Share{}, spread{kind: anywhere}
	}
	return nil, spread{}
}

// within returns the positions of the hashed key in a list of columns, or nil if that lacks one.
func (s spread) within(columns []int) (positions []int) {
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
func shareOfRows(p *plan.Plan, s spread) *Share {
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
