package ddl

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/syntax"
)

// When a column is renamed, the views that read it get new texts, and keep their plans and their state. A plan still uses the old name, because
// a view reads a stream with the columns that it was planned with, and a table's rows from before the ALTER.

// renamedViews returns the texts, by ID, with which views and alerts mean the same after the rename of a column.
func (al *Alterer) renamedViews(c *catalogcache.Snapshot, of *sql.Object, from, to string) map[uint64]string {
	texts := map[uint64]string{}
	if to == "" {
		return texts
	}
	after := c.WithNames(of, map[string]string{from: to})
	for _, n := range catalog.Downstream(c.Graph, of.ID) {
		if n.Class != depgraph.PlainView && !n.IsMaterialized() {
			continue
		}
		view := viewIn(c, n)
		if view == nil || n.Replaces != 0 {
			continue
		}
		was, _, err := compile.Replan(view, al.node.Names(c))
		if err != nil {
			continue
		}
		for _, text := range compile.RenamedTexts(view, of, from, to, al.node.Names(c)) {
			changed := *viewIn(after, n)
			if changed.Text = text; al.meansTheSame(after, &changed, was, of, from, to) {
				if texts[n.ID] = text; n.Class == depgraph.PlainView {
					after = after.WithText(viewIn(after, n), text)
				}
				break
			}
		}
	}
	return texts
}

// meansTheSame reports whether a view has the plan was, apart from the new name of a column.
func (al *Alterer) meansTheSame(c *catalogcache.Snapshot, view *sql.Object, was *plan.Plan, of *sql.Object, from, to string) bool {
	is, _, err := compile.Replan(view, al.node.Names(c))
	if err != nil {
		return false
	}
	names := syntax.NamesOf(is.Output)
	if view.Kind == syntax.ObjectPlainView {
		columns, _, _ := compile.RecheckPlainView(view, al.node.Names(c))
		names = syntax.NamesOf(columns)
	}
	for _, stage := range is.Stages {
		for _, op := range stage.Ops {
			if s := op.Scan; s != nil && (s.Object == of.ID || s.Object == of.Stream.GetId()) && slices.Contains(s.Columns, to) {
				s.Columns = slices.Clone(s.Columns)
				s.Columns[slices.Index(s.Columns, to)] = from
			}
		}
	}
	return sameOperators(withoutAliases(was), withoutAliases(is)) && slices.Equal(names, syntax.NamesOf(view.Columns))
}

// withoutAliases returns a plan without the operators that only name columns.
func withoutAliases(p *plan.Plan) *plan.Plan {
	out := *p
	out.Stages = slices.Clone(p.Stages)
	for s, stage := range p.Stages {
		var ops []plan.Op
		moved := make([]int, len(stage.Ops))
		for i, op := range stage.Ops {
			if op.Project != nil && isIdentity(op.Project.Exprs, len(stage.Ops[op.Inputs[0]].Schema)) {
				moved[i] = moved[op.Inputs[0]]
				continue
			}
			op.Inputs = slices.Clone(op.Inputs)
			for k, in := range op.Inputs {
				op.Inputs[k] = moved[in]
			}
			moved[i], ops = len(ops), append(ops, op)
		}
		out.Stages[s].Ops = ops
	}
	return &out
}

// isIdentity reports whether expressions are all columns of their input, in order.
func isIdentity(exprs []plan.Expr, columns int) bool {
	for i, e := range exprs {
		if e.Kind != plan.ExprCol || e.Col != i {
			return false
		}
	}
	return len(exprs) == columns
}

// plannedColumns returns the columns of a stream or table as a view's plan names them, or nil for another input. A new view has no tick.
func plannedColumns(c *catalogcache.Snapshot, input, tick uint64) []*millracev1.Column {
	if s := c.Streams[ids.StreamID(c.Whole(input))].GetStream(); s != nil && tick != 0 {
		return formats.SchemaAsOf(s, tick).Columns
	} else if s != nil {
		return s.Columns
	}
	if rows := c.Objects[ids.StreamID(input)]; rows != nil {
		return rows.Stream.GetColumns()
	}
	return nil
}

// columnIdentities maps the names of columns to identifiers that survive a rename, but not a change of type.
func columnIdentities(columns []*millracev1.Column) map[string]string {
	identities := make(map[string]string, len(columns))
	for _, column := range columns {
		if column.Number != 0 { // it has none until the first ALTER
			identities[column.Name] = fmt.Sprint(column.Number, " ", column.Type)
			if t, _ := record.ParseType(column.Type); t.Elem() == record.Row {
				identities[column.Name] += " " + column.Declared
			}
		}
	}
	return identities
}

// hasOldColumns reports whether a column of a stream has been renamed or converted since a view was planned.
func hasOldColumns(c *catalogcache.Snapshot, def *internalv1.ViewDef) bool {
	return slices.ContainsFunc(depgraph.InputsOf(def), func(id uint64) bool {
		now := plannedColumns(c, id, 0)
		return slices.ContainsFunc(plannedColumns(c, id, catalog.PlannedTick(def)), func(was *millracev1.Column) bool {
			return slices.ContainsFunc(now, func(is *millracev1.Column) bool {
				return was.Number != 0 && was.Number == is.Number && (was.Name != is.Name || !formats.SameValues(was, is))
			})
		})
	})
}
