package plan

import "slices"

// MaxJoinInputs bounds the inputs of a MultiJoin.
const MaxJoinInputs = 32

// MultiJoin has the rows of a chain of inner and left joins, but stores only its inputs. These form a tree whose root is input 0. The output has
// the columns of all inputs, in order. Rows that match must be in one partition, and a broadcast input has only broadcast inputs below it.
type MultiJoin struct {
	Edges []JoinEdge `json:"edges"` // edge i joins input i+1
}

// JoinEdge joins an input with an earlier one, on the equality of columns that have the same types. NULL equals nothing.
type JoinEdge struct {
	Parent     int   `json:"parent"`
	ParentKeys []int `json:"parent_keys"`
	Keys       []int `json:"keys"`
	// Outer keeps the parent's rows without a match. It must be set if it is set for the parent.
	Outer bool `json:"outer,omitempty"`
	// LacksNulls says, for ParentKeys and for Keys, that stored rows with a NULL there may be missing. They do not affect this join, which has taken
	// its rows over from one that did not store them. A later replacement must not rely on them.
	LacksNulls [2]bool `json:"lacks_nulls,omitzero"`
}

// KeysOf returns the distinct lists of columns by which an input is joined.
func (j *MultiJoin) KeysOf(input int) (keys [][]int) {
	if input > 0 {
		keys = append(keys, j.Edges[input-1].Keys)
	}
	for _, e := range j.Edges {
		if e.Parent == input && !slices.ContainsFunc(keys, func(k []int) bool { return slices.Equal(k, e.ParentKeys) }) {
			keys = append(keys, e.ParentKeys)
		}
	}
	return keys
}

// IsOuter reports whether the columns of an input are NULL where it has no match.
func (j *MultiJoin) IsOuter(input int) bool { return input > 0 && j.Edges[input-1].Outer }

// isInnerJoin reports whether the operator is a Join or a MultiJoin that has only matching rows.
func isInnerJoin(op *Op) bool {
	if j := op.MultiJoin; j != nil {
		return !slices.ContainsFunc(j.Edges, func(e JoinEdge) bool { return e.Outer })
	}
	return op.Join != nil && op.Join.Kind == JoinInner
}
