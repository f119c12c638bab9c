package ddl

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/dataflow/inherit"
	"github.com/millrace/millrace/plan"
)

// operatorNames has the terms of the manual for the operators with state, where they differ from the operator's kind.
var operatorNames = map[plan.OpKind]string{
	plan.OpAggregate: "grouping", plan.OpEmitFinal: "open windows", plan.OpDeduplicate: "deduplication", plan.OpRetain: "retention",
	plan.OpTopN: "top-N", plan.OpWindow: "window functions", plan.OpSession: "sessions", plan.OpSetOp: "set operation", plan.OpMatch: "pattern matching",
	plan.OpAsOfJoin: "ASOF join", plan.OpTemporalJoin: "temporal join", plan.OpReached: "comparison with now()", plan.OpRecursive: "recursion",
	plan.OpMultiJoin: "join", plan.OpAlert: "alert instances", plan.OpValues: "constant rows", plan.OpDistinct: "DISTINCT",
}

// explain returns the lines of EXPLAIN for one view.
func (o *outcome) explain() []string {
	lines := []string{fmt.Sprintf("Change of %q", o.old.Name)}
	add := func(label string, items []string) {
		if len(items) > 0 {
			lines = append(lines, "  "+label+": "+strings.Join(items, ", "))
		}
	}
	kept, computed, partial := o.parts()
	add("kept", kept)
	add("computed again", computed)
	add("reads", formatEach("%q", o.read))
	add("valid only in part", partial)
	lost := o.describeLosses()
	if o.lossyInput != "" {
		lost = append(lost, fmt.Sprintf("whatever %q loses", o.lossyInput))
	}
	if len(lost) == 0 {
		lost = []string{"nothing"}
	}
	add("lost", lost)
	return lines
}

// parts sorts the view's operators, rows and new columns by what becomes of them.
func (o *outcome) parts() (kept, computed, partial []string) {
	r := o.result
	switch h := o.def.Inheritance; {
	case h.GetPatch():
		return []string{"all other keys", "the views that read it"}, []string{"the selected keys"}, nil
	case len(h.GetSelection()) > 0:
		return []string{"all other keys (copied)"}, []string{"the selected keys"}, nil
	case r == nil:
		return nil, []string{"everything, because " + o.why}, nil
	}
	for _, op := range r.Operators {
		name := operatorNames[op.Op.Kind]
		if name == "" {
			name = string(op.Op.Kind)
		}
		if op.LacksNullKeys {
			kept = append(kept, "input of the "+name+" (without the removed rows whose key is NULL)")
		} else if op.Restored {
			kept = append(kept, "input of the "+name)
		}
		if op.Kept {
			kept = append(kept, name)
		} else {
			computed = append(computed, name)
		}
	}
	for i, column := range r.Columns {
		name := fmt.Sprintf("column %q", o.plan.Output[i].Name)
		if column.Backfilled {
			computed = append(computed, name)
		}
		if column.Added {
			partial = append(partial, name+" (later input)")
		} else if column.Incomplete {
			partial = append(partial, name+" (retained and later input)")
		}
	}
	switch {
	case r.RowsKept:
		kept = append(kept, "rows")
	case len(r.Steps) > 0 && !slices.ContainsFunc(r.Operators, func(op inherit.Operator) bool { return !op.Kept }):
		computed = append(computed, "rows (from the kept state)")
	default:
		computed = append(computed, "rows")
	}
	return kept, computed, partial
}

func formatEach(format string, names []string) (out []string) {
	for _, name := range names {
		out = append(out, fmt.Sprintf(format, name))
	}
	return out
}
