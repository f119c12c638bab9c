package plan

import "slices"

// JoinChoice records how the planner has joined one relation of a view's query with those before it. A replacement repeats the choices whatever
// the row counts are by then, because another plan could not take over the view's state.
type JoinChoice struct {
	JoinedRelation
	JoinMethod
}

// JoinedRelation identifies an input of a join by its first scan, in the order of the text. A rename changes Name, and a replacement Object.
type JoinedRelation struct {
	Object uint64 `json:"object,omitempty"`
	Name   string `json:"name,omitempty"`
	Use    int    `json:"use,omitempty"` // the number of earlier scans of the object
	Scans  int    `json:"scans"`
}

// JoinMethod says how two sides are joined. The zero value partitions both by the key, and stores both. An option is ignored where it does not apply.
type JoinMethod struct {
	// Swapped makes the relation the left side, and those before it the right side.
	Swapped bool `json:"swapped,omitempty"`
	// Broadcast sends the right side to all partitions.
	Broadcast bool `json:"broadcast,omitempty"`
	// Probe reads the right side where it is stored; see Op.Probe.
	Probe bool `json:"probe,omitempty"`
	// Indexed makes Probe use an index instead of the key.
	Indexed bool `json:"indexed,omitempty"`
	// Merged makes the join one MultiJoin with the join on its left.
	Merged bool `json:"merged,omitempty"`
}

// HasJoin reports whether a plan has a join to which a JoinMethod can apply.
func (p *Plan) HasJoin() bool {
	return slices.ContainsFunc(p.Stages, func(s Stage) bool {
		return slices.ContainsFunc(s.Ops, func(op Op) bool { return op.Join != nil || op.MultiJoin != nil || op.TemporalJoin != nil })
	})
}

// CanBeProbed reports whether a join can look up a view's rows in an index. Rows that expire are not retracted, so a join must keep its own copy
// of them.
func (p *Plan) CanBeProbed() bool { return len(p.Key) > 0 && p.Retention == 0 && !p.IsAppendOnly() }

// PlacementInKey returns the positions in Key of the columns by whose hash a view's rows are partitioned. It returns nil if a join cannot look up
// the rows by their key.
func (p *Plan) PlacementInKey() (positions []int) {
	if p.Placed == nil || !p.CanBeProbed() {
		return nil
	}
	for _, same := range p.Placed.Cols {
		at := slices.IndexFunc(p.Key, func(c int) bool { return slices.Contains(same, c) })
		if at < 0 {
			return nil
		}
		positions = append(positions, at)
	}
	return positions
}
