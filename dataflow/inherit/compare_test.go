package inherit_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/millrace/millrace/dataflow/inherit"
	"github.com/millrace/millrace/dataflow/rowtest"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// TestCompare runs the files of testdata, over the relations of view_test.go. The input of a command is an old and a new definition, each
// beginning on a line with "old:" or "new:".
//
//	replace [truncated]   what CREATE OR REPLACE keeps; truncated: the stream events has lost its records. Unless the comparison reports a
//	                      loss, the replacement must also equal its query over random input.
//	continue              what CONTINUE AS keeps, and the rows when eventsBefore precede the change and eventsAfter follow it
//
// Rewrite with: go test ./dataflow/inherit -run TestCompare -rewrite
func TestCompare(t *testing.T) {
	t.Parallel()
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			db := newDatabase(t)
			old, next, _ := strings.Cut(strings.TrimPrefix(d.Input, "old:"), "\nnew:")
			old, next = withAs(old), withAs(next)
			v := db.fromScratch(db.plan(old), 2)
			switch d.Cmd {
			case "replace":
				g := &generator{rand.New(rand.NewPCG(1, 0)), db}
				g.feedAndCheck(v, old)
				db.truncated = d.HasArg("truncated")
				replacement, r := v.replace(next, inherit.Options{})
				if !loses(r) {
					checkSameRows(v, replacement, r)
					g.feedAndCheck(replacement, next)
				}
				return replacement.describe(r)
			case "continue":
				db.apply(v, db.events(eventsBefore))
				replacement, r := v.replace(next, inherit.Options{Continue: true, Lifetimes: true})
				db.apply(replacement, db.events(eventsAfter))
				return replacement.describe(r) + replacement.result().String()
			}
			t.Fatalf("unknown command %q", d.Cmd)
			return ""
		})
	})
}

// The events of the command continue: id, customer, status and amount.
var (
	eventsBefore = []string{"1 1 new 1", "2 1 paid 5", "3 2 paid 7"}
	eventsAfter  = []string{"4 1 paid 10", "5 3 new 2"}
)

// events returns rows with a time in the next tick.
func (db *database) events(lines []string) input {
	var rows []rowtest.Row
	for _, line := range lines {
		row := rowtest.Row{Weight: 1}
		for c, field := range strings.Fields(line) {
			row.Values = append(row.Values, rowtest.Value(db, db.catalog["events"].Columns[c].Type, field))
		}
		row.Values = append(row.Values, record.Value{Type: record.TimestampTZ, Int: int64(db.tick)*tickMicros + 1})
		rows = append(rows, row)
	}
	return input{"events": rows}
}

// withAs completes a definition that has no options.
func withAs(definition string) string {
	if strings.HasPrefix(strings.TrimSpace(definition), "SELECT") {
		return "AS " + definition
	}
	return definition
}

// describe returns what has become of each operator with state, of the rows and of the input.
func (v *view) describe(r *inherit.Result) string {
	var out strings.Builder
	for _, o := range r.Operators {
		fmt.Fprintf(&out, "%s: %s\n", o.Op.Kind, strings.Join(v.describeOperator(r, o), "; "))
	}
	if r.RowsKept {
		out.WriteString("rows: computed from the old rows\n")
	} else {
		out.WriteString("rows: computed by the operators\n")
	}
	for _, object := range r.Backfilled {
		fmt.Fprintf(&out, "reads %s again", v.db.nameOf(object))
		if slices.Contains(r.Lost, object) {
			out.WriteString(", and LOSES its removed records")
		}
		out.WriteString("\n")
	}
	for i, c := range r.Columns {
		if name := v.plan.Output[i].Name; c.Incomplete {
			fmt.Fprintf(&out, "column %s LACKS the removed records\n", name)
		} else if c.Added {
			fmt.Fprintf(&out, "column %s covers only later input\n", name)
		}
	}
	if v.db.truncated && !r.Reproduces {
		out.WriteString("the old rows could not be computed again\n")
	}
	return out.String()
}

func (v *view) describeOperator(r *inherit.Result, o inherit.Operator) []string {
	switch {
	case o.LacksNullKeys:
		return []string{"computed from the stored rows, and from the input with NULL keys"}
	case o.Restored:
		return []string{"computed from the stored rows"}
	case !o.Kept:
		return []string{"computed again"}
	}
	for stage, steps := range r.Steps {
		for _, k := range steps.Kept {
			if &v.plan.Stages[stage].Ops[k.Op] == o.Op {
				return describeKept(k, o.Op)
			}
		}
	}
	return []string{"reloaded from the stored rows"}
}

func describeKept(k inherit.Kept, op *plan.Op) []string {
	parts := []string{"kept"}
	for i, from := range k.Aggs {
		switch name := string(op.Aggregate.Aggs[i].Func); {
		case slices.Contains(k.Fill, i):
			parts = append(parts, name+" is backfilled")
		case from < 0 && op.Aggregate.Aggs[i].Cohort > 0:
			parts = append(parts, name+" starts empty")
		}
	}
	if k.Groups != nil {
		parts = append(parts, "its groups are filtered")
	}
	if k.Held != nil {
		parts = append(parts, "its rows are converted")
	}
	if k.Replay {
		parts = append(parts, "it emits its groups again")
	}
	return parts
}
