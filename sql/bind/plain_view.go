package bind

import (
	"errors"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// plainView puts the query of a plain view in the place of its name.
func (a *Analyzer) plainView(f *syntax.FromItem, obj *sql.Object) (*tree.Rel, []scopeColumn, error) {
	limits, err := a.allowRead(f, obj)
	if err != nil {
		return nil, nil, err
	}
	outer := *a
	restore := func() {
		a.Src, a.catalog, a.params, a.asOf, a.through, a.calling = outer.Src, outer.catalog, outer.params, outer.asOf, outer.through, outer.calling
		a.runAs = outer.runAs
	}
	defer restore()
	if f.Past != nil {
		if a.asOf, err = a.TickOf(f.Past); err != nil {
			return nil, nil, err
		}
	}
	if !slices.Contains(a.used, obj.ID) {
		a.used = append(a.used, obj.ID)
	}
	q, err := a.viewQuery(obj)
	if err != nil {
		restore()
		return nil, nil, ViewError(a.Src, f.NameAt, obj.Name, err)
	}
	q.Outs = q.Outs[:len(obj.Columns)] // who read it before it got more has those
	for i := range q.Outs {
		q.Outs[i].Name = obj.Columns[i].Name
	}
	cols := a.scopeOf(q.Outs, syntax.TableName(f))
	return a.denyColumns(q.Rel, cols, limits, true), cols, nil
}

// viewQuery checks the query of a plain view as it stands in the text that made it.
func (a *Analyzer) viewQuery(obj *sql.Object) (*tree.Query, error) {
	statements, err := parser.Parse(obj.Text)
	if err != nil {
		return nil, err
	}
	v, ok := statements[0].(*syntax.CreatePlainView)
	if !ok {
		return nil, fault.New(fault.Corrupted, "the stored definition of view %q is not a CREATE VIEW statement", obj.Name)
	}
	a.Src, a.catalog, a.params, a.through = obj.PinSource(v.Src), obj.PinCatalog(a.catalog), nil, obj
	if a.runAs.reader = obj; v.Invoker { // as in PostgreSQL, even behind a view that reads as its owner
		a.runAs.reader = a.runAs.definer
	}
	if a.calling != nil { // the view sees nothing of the function that reads it, which it may call all the same
		a.calling = &calling{fn: &syntax.Function{}, around: a.calling}
	}
	q, err := a.subqueryRel(v.Query, &env{})
	if err == nil && len(q.Outs) < len(obj.Columns) {
		return nil, fault.New(fault.Corrupted, "view %q has %d columns, but its query returns %d", obj.Name, len(obj.Columns), len(q.Outs))
	}
	if err == nil && v.Barrier {
		a.putBehindBarrier(q, obj.Name)
	}
	return q, err
}

// putBehindBarrier makes a view's query a shared one. No rewrite moves a condition or a join into a shared query, so the reader's expressions see only
// the rows of the view.
func (a *Analyzer) putBehindBarrier(q *tree.Query, name string) {
	def := a.NewShared(q.Rel)
	cols := q.IDs()
	for _, id := range q.IDs() { // windows above the view need the watermark of its event time
		if mark := a.Cols.Of(id).Mark; slices.Contains(def.Cols, mark) {
			cols = append(cols, mark)
		}
	}
	def.Name, def.Cols = name, tree.Unique(cols)
	q.Rel = a.Use(def)
	for i, o := range q.Outs {
		q.Outs[i].ID = q.Rel.Shared.Cols[slices.Index(def.Cols, o.ID)]
		if at := slices.Index(def.Cols, a.Cols.Of(o.ID).Mark); at >= 0 {
			a.Cols.Of(q.Outs[i].ID).Mark = q.Rel.Shared.Cols[at]
		}
	}
}

// ViewError moves an error in the stored text of a view to the position at which a statement names the view.
func ViewError(s *syntax.Source, pos int, name string, err error) error {
	var e *fault.Error
	if !errors.As(err, &e) {
		return err
	}
	message, hint := err.Error(), ""
	if e.Place != nil {
		message, hint = e.Place.Message, e.Place.Hint
	}
	out := fault.SQL(e.Kind, e.GetSQLState(), "view %q cannot be read at %s: %s", name, s.LineCol(pos), message).WithReason(e.GetReason())
	if hint != "" {
		out.Message += "; " + hint
	}
	out.Place = &fault.Place{Message: `view "` + name + `" cannot be read: ` + message, Hint: hint, Char: s.Char(pos)}
	return out
}
