package sql

import (
	"slices"

	"github.com/millrace/millrace/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// CheckPlainView checks the query of a plain view, and tells its columns and the ids of what it reads. Errors are those of PlanSelect and 42701
// (an output name twice).
func CheckPlainView(v *syntax.CreatePlainView, c Catalog) (columns record.Schema, dependsOn []uint64, err error) {
	a := newAnalyzer(v.Src, c, nil)
	q, err := a.query(v.Query, &env{})
	if err != nil {
		return nil, nil, err
	}
	if err := nameOutputs(&v.CreateView, q); err != nil {
		return nil, nil, err
	}
	for _, o := range q.Outs {
		columns = append(columns, a.Field(o.Name, o.ID))
	}
	return columns, a.used, nil
}

// plainView puts the query of a plain view in the place of its name.
func (a *analyzer) plainView(f *syntax.FromItem, obj *Object) (*tree.Rel, []scopeColumn, error) {
	if err := allow(a.catalog, obj, access.Select, a.through); err != nil {
		return nil, nil, err
	}
	outer := *a
	restore := func() {
		a.Src, a.catalog, a.params, a.asOf, a.through, a.calling = outer.Src, outer.catalog, outer.params, outer.asOf, outer.through, outer.calling
	}
	defer restore()
	if f.Past != nil {
		var err error
		if a.asOf, err = a.tickOf(f.Past); err != nil {
			return nil, nil, err
		}
	}
	if !slices.Contains(a.used, obj.ID) {
		a.used = append(a.used, obj.ID)
	}
	q, err := a.viewQuery(obj)
	if err != nil {
		restore()
		return nil, nil, inView(a.Src, f.NameAt, obj.Name, err)
	}
	q.Outs = q.Outs[:len(obj.Columns)] // who read it before it got more has those
	for i := range q.Outs {
		q.Outs[i].Name = obj.Columns[i].Name
	}
	return q.Rel, a.scopeOf(q.Outs, syntax.TableName(f)), nil
}

// viewQuery checks the query of a plain view as it stands in the text that made it.
func (a *analyzer) viewQuery(obj *Object) (*tree.Query, error) {
	statements, err := parser.Parse(obj.Text)
	if err != nil {
		return nil, err
	}
	v, ok := statements[0].(*syntax.CreatePlainView)
	if !ok {
		return nil, fault.New(fault.Corrupted, "the stored definition of view %q is not a CREATE VIEW statement", obj.Name)
	}
	a.Src, a.catalog, a.params, a.through = obj.pinned(v.Src), obj.namesThen(a.catalog), nil, obj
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
func (a *analyzer) putBehindBarrier(q *tree.Query, name string) {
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

// Former is an object as the text of a view means it, though it was renamed or got more columns since.
type Former struct {
	Object  *Object
	Columns int // how many it had
}

// catalogThen is a catalog in which names mean what they did when a view was made.
type catalogThen struct {
	Catalog
	then  map[string]Former
	calls map[string][]*syntax.Function // the functions that a text has under other names than they have by now, or as they were
}

func (c catalogThen) Lookup(name string) (*Object, bool) {
	f, ok := c.then[name]
	if !ok {
		return c.Catalog.Lookup(name)
	}
	o := *f.Object
	if o.Kind == syntax.ObjectView || o.Kind == syntax.ObjectAlert { // the key and the plan may refer to the added columns
		o.added = len(o.Columns) - f.Columns
		return &o, true
	}
	o.Columns = o.Columns[:f.Columns]
	o.Indexes = slices.DeleteFunc(slices.Clone(o.Indexes), func(ix tree.Index) bool { // those of columns that came later
		return slices.ContainsFunc(ix.Columns, func(i int) bool { return i >= f.Columns })
	})
	return &o, true
}

// Upgrading implements UpgradeCatalog.
func (c catalogThen) Upgrading() bool {
	u, ok := c.Catalog.(UpgradeCatalog)
	return ok && u.Upgrading()
}

// namesThen returns the catalog for the text of a view.
func (o *Object) namesThen(c Catalog) Catalog {
	if then, nested := c.(catalogThen); nested {
		c = then.Catalog
	}
	if len(o.Reads) == 0 && len(o.Calls) == 0 {
		return c
	}
	return catalogThen{c, o.Reads, o.Calls}
}
