package explain

import (
	"strings"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
)

// probedRows describes the right side of a join with plan.Op.Probe.
func probedRows(op *plan.Op) string {
	if op.ProbeIndex != nil {
		return "rows of the right are looked up in an index of every partition, and not kept"
	}
	return "rows of the right are looked up by their key, and not kept"
}

func (x *explainer) multiJoin(op *plan.Op, ins []record.Schema) {
	x.line(1, "join (multi-way): %s, without intermediate results", inputList(op.Inputs))
	for i, e := range op.MultiJoin.Edges {
		kind, pairs := plan.JoinInner, make([]string, len(e.Keys))
		for k, c := range e.Keys {
			pairs[k] = syntax.QuoteName(ins[e.Parent][e.ParentKeys[k]].Name) + " = " + syntax.QuoteName(ins[i+1][c].Name)
		}
		if e.Outer {
			kind = plan.JoinLeft
		}
		x.line(2, "%s: %s, on %s", kind, inputList([]int{op.Inputs[e.Parent], op.Inputs[i+1]}), strings.Join(pairs, ", "))
	}
	x.line(2, "rows of each input are kept once")
}
