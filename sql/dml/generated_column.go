package dml

import (
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// A generated column is computed from the row's others whenever a row is written, and stored. UPDATE has that in its plan, so that RETURNING sees it; INSERT and
// COPY compute it last, when the row has its numbers and random values.

// Generated computes the generated columns of a table, whose indexes are At. Its input and its output both begin with a BIGINT row number.
type Generated struct {
	At []int
	bind.RowExprs
}

// PlanGenerated plans the generated columns of a table. It returns nil if there are none.
func PlanGenerated(obj *sql.Object) (*Generated, error) {
	if obj.Stream == nil || !slices.ContainsFunc(obj.Stream.Columns, func(c *millracev1.Column) bool { return c.Generated != "" }) {
		return nil, nil
	}
	r := bind.NewStoredRow(&syntax.Source{}, "a generated column")
	outs := []bind.Output{{Name: "ordinal", Node: tree.Column(r.Add("", ordinalField), record.BigInt, 0)}}
	r.Add(obj.Name, obj.Columns)
	out := &Generated{}
	for i, c := range obj.Stream.Columns {
		if c.Generated == "" {
			continue
		}
		r.SetSource(obj.ExpressionSource(c.Generated))
		n, err := r.Generated(obj.Columns[i], c.Generated)
		if err != nil {
			return nil, err
		}
		out.At, outs = append(out.At, i), append(outs, bind.Output{Name: c.Name, Node: n})
	}
	out.RowExprs = *r.Project(outs)
	return out, nil
}

// regenerate sets the generated columns among what a row's columns become.
func regenerate(obj *sql.Object, become []*tree.Node) error {
	for i, c := range obj.Stream.Columns {
		if c.Generated == "" {
			continue
		}
		r := bind.NewStoredRow(obj.ExpressionSource(c.Generated), "a generated column") // to which literals mean the same in every session
		first := r.Add(obj.Name, obj.Columns)
		n, err := r.Generated(obj.Columns[i], c.Generated)
		if err == nil {
			become[i], err = n.Rewrite(func(n *tree.Node) (*tree.Node, error) {
				if n.Kind == plan.ExprCol && n.Col >= first && n.Col < first+len(become) {
					if value := become[n.Col-first]; !bind.IsVolatile(value) {
						return value, nil
					}
					return nil, fault.SQL(fault.Unsupported, "0A000", "UPDATE cannot assign a volatile value to a column that generated column %q depends on", c.Name)
				}
				return nil, nil
			})
		}
		if err != nil {
			return err
		}
	}
	return nil
}
