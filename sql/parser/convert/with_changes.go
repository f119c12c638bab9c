package convert

import (
	pgquery "github.com/pganalyze/pg_query_go/v6"

	"github.com/millrace/millrace/sql/syntax"
)

// changingQuery converts a WITH query that changes rows.
func (c *converter) changingQuery(d *syntax.CteDef, w *pgquery.WithClause, n *pgquery.Node) (err error) {
	if w != c.top {
		return c.src.Fail(d.Pos(), syntax.StateUnsupported, "", "WITH clause containing a data-modifying statement must be at the top level")
	}
	if w.Recursive {
		return c.src.Unsupported(d.Pos(), "omit RECURSIVE", "a WITH RECURSIVE query that changes data is not supported")
	}
	changed := c.changed
	defer func() { c.changed = changed }()
	switch s := n.GetNode().(type) {
	case *pgquery.Node_InsertStmt:
		d.Change, err = c.insertStmt(s.InsertStmt, d.Pos(), c.to)
	case *pgquery.Node_UpdateStmt:
		d.Change, err = c.updateStmt(s.UpdateStmt, d.Pos(), c.to)
	case *pgquery.Node_DeleteStmt:
		d.Change, err = c.deleteStmt(s.DeleteStmt, d.Pos(), c.to)
	default:
		err = c.src.Unsupported(d.Pos(), "", "a WITH query of this kind is not supported")
	}
	return err
}
