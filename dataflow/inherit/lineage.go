package inherit

import (
	"slices"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/plan"
)

// An aggregate or a stored column that covers only a part of the input affects everything that is computed from it, through any operators.

// source is an output column of an operator that may cover only a part of the input.
type source struct {
	n      *node
	column int
}

// aggregate returns the index of the source among the aggregates of its grouping, or -1.
func (s source) aggregate() int {
	if a := s.n.op.Aggregate; a != nil && s.n.hasState() && s.column >= len(a.Keys) {
		return s.column - len(a.Keys)
	}
	return -1
}

// startsEmpty reports whether the source is a new aggregate that covers only later input.
func (s source) startsEmpty() bool {
	at := s.aggregate()
	return at >= 0 && s.n.old != nil && s.n.aggs[at] < 0 && s.n.aggregates[at].Cohort > 0 && !slices.Contains(s.n.fill, at)
}

// sharesState reports whether two sources are aggregates that keep the same state.
func (s source) sharesState(other source) bool {
	return s.aggregate() >= 0 && other.aggregate() >= 0 && s.n.states[s.aggregate()] == other.n.states[other.aggregate()]
}

// lineage returns the sources of each output column of a plan, and those that decide which rows it has.
func lineage(nodes []*node) (columns [][]source, rows []source) {
	of := map[*node][][]source{}
	for _, n := range nodes {
		var in [][]source // of the columns of all inputs
		for _, input := range n.inputs {
			in = append(in, of[input]...)
		}
		columns = make([][]source, len(n.op.Schema))
		for c := range columns {
			if own := (source{n, c}); own.aggregate() >= 0 || n.reload != nil && n.cols[c].isNull {
				columns[c] = []source{own}
			}
			columns[c] = addSources(columns[c], in, n.columnsBehind(c, len(in)))
		}
		of[n], rows = columns, addSources(rows, in, n.decidingColumns(len(in)))
	}
	return columns, rows
}

func addSources(to []source, in [][]source, columns []int) []source {
	for _, c := range columns {
		for _, s := range in[c] {
			if !slices.Contains(to, s) {
				to = append(to, s)
			}
		}
	}
	return to
}

// columnsBehind returns the input columns from which an output column may be computed. They are numbered across all inputs, which have width columns.
func (n *node) columnsBehind(c, width int) (columns []int) {
	switch op := n.op; {
	case width == 0:
		return nil
	case op.Kind == plan.OpInput, isHashJoin(op), op.TemporalJoin != nil, op.AsOfJoin != nil:
		return []int{c}
	case op.Project != nil:
		return ColumnsOf(&op.Project.Exprs[c])
	case op.Kind == plan.OpUnion:
		for ; c < width; c += len(op.Schema) {
			columns = append(columns, c)
		}
		return columns
	case op.Aggregate != nil:
		seen := dataflow.SeenColumns(op, width)
		eachBehindGrouping(op.Aggregate, c, func(c int) {
			if c >= 0 {
				columns = append(columns, seen[c])
			}
		})
		return columns
	}
	if input, column, ok := n.origin(c); ok && input == 0 {
		return []int{column}
	}
	if n.op.TopN != nil { // its rank
		return n.decidingColumns(width)
	}
	return batch.AllColumns(width)
}

// eachBehindGrouping visits the input columns of an output column of a grouping, and perhaps -1.
func eachBehindGrouping(a *plan.Aggregate, c int, visit func(int)) {
	if c < len(a.Keys) {
		visit(a.Keys[c])
		return
	}
	partial, first := len(a.Keys), a.FirstAggColumn() // of the aggregate, in the input and in the output
	for i, g := range a.Aggs {
		end := first + len(a.OutputTypes(g))
		switch {
		case c < first || c >= end:
		case a.Phase.ReadsPartials():
			visit(partial)
		default:
			operator.EachAggColumn(&a.Aggs[i], visit)
		}
		partial, first = partial+len(g.PartialTypes()), end
	}
}

// decidingColumns returns the input columns that may decide which rows an operator has, numbered as for columnsBehind.
func (n *node) decidingColumns(width int) (columns []int) {
	switch op := n.op; {
	case op.Kind == plan.OpInput, op.Kind == plan.OpUnion, op.Project != nil, op.Window != nil, n.holdsRows():
	case op.HasTTL(): // its input is append-only
	case op.Filter != nil:
		return ColumnsOf(&op.Filter.Pred)
	case op.Aggregate != nil:
		return op.Aggregate.Keys
	case op.TopN != nil:
		for _, k := range op.TopN.Order {
			columns = append(columns, k.Col)
		}
		return append(columns, op.TopN.Keys...)
	case op.Join != nil:
		if op.Join.Residual != nil {
			columns = ColumnsOf(op.Join.Residual)
		}
		for _, c := range op.Join.RightKeys {
			columns = append(columns, len(n.inputs[0].cols)+c)
		}
		return append(columns, op.Join.LeftKeys...)
	case op.MultiJoin != nil:
		for c := range width {
			if input, column, _ := n.origin(c); isJoinKey(n, input, column) {
				columns = append(columns, c)
			}
		}
		return columns
	default:
		return batch.AllColumns(width)
	}
	return nil
}

// markPartial completes the descriptions of the output columns with what their sources cover.
func (c *comparison) markPartial(out []Column) {
	complete := c.without(c.Incomplete)
	added := func(s source) bool { return s.aggregate() < 0 || s.startsEmpty() }
	fills := func(s source) bool { return slices.Contains(s.n.fill, s.aggregate()) }
	lacks := func(s source) bool { return fills(s) && !complete[s.n.inputs[0]] }
	columns, rows := lineage(c.nodes)
	before, _ := lineage(c.oldNodes)
	for i := range out {
		column, all := &out[i], slices.Concat(columns[i], rows)
		column.Added = column.Added || slices.ContainsFunc(columns[i], added)
		column.Backfilled, column.Incomplete = slices.ContainsFunc(columns[i], fills), slices.ContainsFunc(all, lacks)
		for at := range c.was.cols {
			if slices.ContainsFunc(all, func(s source) bool { return s.n.old != nil && slices.ContainsFunc(before[at], s.sharesState) }) {
				column.SharesState = append(column.SharesState, at)
			}
		}
	}
}

// filtersByAdded returns Result.FiltersByAdded.
func (c *comparison) filtersByAdded() bool {
	return slices.ContainsFunc(c.nodes, func(n *node) bool {
		return n.op.Filter != nil && slices.ContainsFunc(termOf(&n.op.Filter.Pred, n.cols, nil).leaves(), func(t *term) bool {
			return t.of != nil && source{t.of, t.column}.startsEmpty()
		})
	})
}
