package define

import (
	"slices"

	"github.com/millrace/millrace/plan"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// setComputedTime plans the generated column of a stream, if it has one. Only the event time can be generated. It is computed when a record is decoded,
// in UTC, so that unlike a table's generated column it may convert text to TIMESTAMPTZ.
func setComputedTime(s *syntax.CreateStream, out *streamv1.Stream) error {
	for i, c := range s.Columns {
		var err error
		switch {
		case c.Generated == "":
		case s.Connector != nil || s.Made != nil:
			err = s.Src.Unsupported(c.At, "compute it in a view", "generated columns are not supported in streams that are filled by a connector or a source")
		case c.Name != out.WatermarkColumn:
			err = s.Src.Unsupported(c.At, "add WATERMARK FOR "+syntax.NameText(c.Name)+" if it is the event time, or compute it in a view",
				"only the WATERMARK column of a stream can be a generated column")
		case c.Name == out.Key:
			err = s.Src.Unsupported(c.At, "choose another key", "a generated column cannot be the key of a stream")
		case len(s.Columns) == 1:
			err = s.Src.Fail(c.At, syntax.StateSyntax, "", "stream %q has no columns besides the generated column %q", s.Name, c.Name)
		default:
			out.Columns[i].Computed, err = planComputedTime(s, &c)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func planComputedTime(s *syntax.CreateStream, c *syntax.ColumnDef) (*millracev1.Check, error) {
	var columns, read record.Schema
	for _, c := range s.Columns {
		columns = append(columns, record.Field{Name: c.Name, Type: c.Type, Declared: c.Limit})
	}
	r := bind.NewStoredRow(s.Src.Again(c.Generated), "a generated column")
	r.Add(s.Name, columns)
	n, err := r.Generated(columns[columns.Index(c.Name)], c.Generated)
	if err != nil {
		return nil, s.Src.LiteralError(c.GeneratedAt, err)
	}
	if !sameAtAnyTime(n) {
		return nil, s.Src.Fail(c.GeneratedAt, stateNotImmutable, "the expression can depend only on other columns of the record, not on the time, the session, random values or JavaScript",
			"generation expression is not immutable")
	}
	e := r.Expr(n)
	bind.PruneColumns(&e, columns, &read)
	out := &millracev1.Check{}
	for _, f := range read {
		out.Columns = append(out.Columns, f.Name)
	}
	if slices.Contains(out.Columns, c.Name) {
		return nil, s.Src.Fail(c.GeneratedAt, stateNotImmutable, "", "cannot use generated column %q in column generation expression", c.Name)
	}
	stages := []plan.Stage{{Ops: []plan.Op{{Kind: plan.OpProject, Schema: record.Schema{{Name: c.Name, Type: c.Type}}, Project: &plan.Project{Exprs: []plan.Expr{e}}}}}}
	out.Condition, err = plan.Marshal(&plan.Plan{Version: plan.AdHocVersion, Output: read, Stages: stages})
	return out, err
}

// sameAtAnyTime reports whether an expression, evaluated in UTC, depends only on its columns.
func sameAtAnyTime(n *tree.Node) bool {
	same := true
	n.Walk(func(n *tree.Node) bool {
		switch _, volatile := plan.Volatile(n.Func); n.Kind {
		case plan.ExprNow, plan.ExprTick, plan.ExprSystem, plan.ExprJavaScript: // a script can time out on one node only
			same = false
		case plan.ExprCall:
			same = same && !volatile
		}
		return same
	})
	return same
}

const stateNotImmutable = "42P17"
