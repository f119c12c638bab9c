package plan

import "slices"

// PartitionKeys returns, for each input, the columns by which an operator of an ad hoc query can be partitioned. Rows that differ in them
// never affect each other's results, except through a NULL or an empty right side in NOT IN. It returns nil for other operators.
//
// The list may be empty, unless the operator then needs little memory.
func (op *Op) PartitionKeys() [][]int {
	all := make([]int, len(op.Schema))
	for i := range all {
		all[i] = i
	}
	switch {
	case op.HasTTL():
	case op.Kind == OpAggregate && op.Aggregate != nil:
		a := op.Aggregate
		n := len(a.Keys)
		if a.Panes != nil || a.Session != nil {
			n -= 2 // groups with different times are combined
		}
		if a.Phase != AggPartial && a.AppendOnly && (n > 0 || len(a.Keys) == 0 && slices.ContainsFunc(a.Aggs, Agg.KeepsValues)) {
			return [][]int{a.Keys[:n]}
		}
	case op.Kind == OpDistinct:
		return [][]int{all}
	case op.Kind == OpSetOp && op.SetOp != nil:
		return [][]int{all, all}
	case op.Kind == OpJoin && op.Join != nil:
		if op.Join.Kind == JoinNotIn && op.Join.Residual != nil {
			return [][]int{nil, nil} // a NULL key is compared with every row
		}
		return [][]int{op.Join.LeftKeys, op.Join.RightKeys}
	case op.Kind == OpTopN && op.TopN != nil:
		return [][]int{op.TopN.Keys}
	case op.Kind == OpWindow && op.Window != nil && !op.Window.Final:
		return [][]int{op.Window.Keys}
	case op.Kind == OpSession && op.Session != nil && len(op.Session.Keys) > 0:
		return [][]int{op.Session.Keys}
	}
	return nil
}
