package ddl

import (
	"cmp"
	"context"
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/define"
	"github.com/millrace/millrace/sql/syntax"
)

// planRename plans the rename of a materialized view's column. That is a replacement, at whose swap the readers get new texts.
func (ex *Executor) planRename(ctx context.Context, c *catalogcache.Snapshot, view *sql.Object, from, to string) (*internalv1.Command, *succession, error) {
	renamed, err := ex.withRenamedColumn(c, view, from, to)
	if err == nil {
		_, err = ex.alter.readersOfColumns(c, view.Name, []define.ColumnChange{{Column: from, Rename: to}})
	}
	if err == nil && messageOptions(view.Text) != "" {
		err = fault.SQL(fault.Conflict, "55006", "the columns of %q must match its protobuf message; change both with CREATE OR REPLACE", view.Name)
	}
	if err != nil {
		return nil, nil, err
	}
	rebuilt, err := ex.replan(c, renamed)
	if err != nil {
		return nil, nil, withoutPosition(err)
	}
	def := catalog.Rebuilt(c.Views[ids.StreamID(view.ID)], rebuilt)
	def.Sql, def.Columns[view.Columns.Index(from)].Name, def.RenamedColumn = renamed.Text, to, &internalv1.RenamedColumn{From: from, To: to}
	def.RenamedPolicies = ex.alter.unaffected(c, view.Name, catalog.RenamesOf(def))
	create := &internalv1.CreateView{Def: def, Replace: true, Rebuilds: view.ID, ChangesColumns: true}
	s, err := ex.planReplacement(ctx, create, renameOutput)
	if err != nil {
		return nil, nil, err
	}
	return createViewCommand(create), s, nil
}

// withRenamedColumn returns a view whose text computes the same rows, and has another name for one column.
func (ex *Executor) withRenamedColumn(c *catalogcache.Snapshot, view *sql.Object, from, to string) (*sql.Object, error) {
	at := view.Columns.Index(from)
	switch {
	case at < 0:
		return nil, fault.SQL(fault.NotFound, "42703", "column %q of relation %q does not exist", from, view.Name)
	case view.Columns.Index(to) >= 0:
		return nil, fault.SQL(fault.Exists, "42701", "column %q of relation %q already exists", to, view.Name)
	}
	renamed := *view
	renamed.Columns = slices.Clone(view.Columns)
	renamed.Columns[at].Name = to
	was, _, err := compile.Replan(view, ex.alter.node.Names(c))
	if err != nil {
		return nil, withoutPosition(err)
	}
	texts, err := compile.TextsWithOutput(view, at, to)
	for _, renamed.Text = range texts {
		is, _, err := compile.Replan(&renamed, ex.alter.node.Names(c))
		if err == nil && slices.Equal(syntax.NamesOf(is.Output), syntax.NamesOf(renamed.Columns)) && sameOperators(withoutAliases(was), withoutAliases(is)) {
			return &renamed, nil
		}
	}
	return nil, cmp.Or(err, error(fault.SQL(fault.Unsupported, "0A000", "cannot rename column %q in the query of %q; use CREATE OR REPLACE MATERIALIZED VIEW", from, view.Name)))
}
