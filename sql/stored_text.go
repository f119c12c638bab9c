package sql

import (
	"slices"

	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// PinSource restricts the parsed text of a view to the view's own functions, and returns it.
func (o *Object) PinSource(src *syntax.Source) *syntax.Source {
	src.Ignores = func(function uint64) bool { return !slices.Contains(o.DependsOn, function) }
	return src
}

// ExpressionSource returns the source for a stored default, generation expression or condition of a stream or table.
func (o *Object) ExpressionSource(text string) *syntax.Source {
	return &syntax.Source{Text: text, Made: o.Functions, Ignores: func(function uint64) bool { return slices.Contains(o.LaterFunctions[text], function) }}
}

// PinFunction sets syntax.Source.Ignores for the body and the defaults of a function, which must not be shared yet.
func PinFunction(fn *syntax.Function, ignores func(function uint64) bool) {
	if fn.Body != nil {
		fn.Body.Src.Ignores = ignores
	}
	for _, a := range fn.Args {
		if a.At != nil {
			a.At.Ignores = ignores
		}
	}
}

// Former is an object that was renamed or got more columns after a stored text referred to it.
type Former struct {
	Object  *Object
	Columns int // how many it had
}

// PinnedCatalog is a Catalog in which names denote what they did when a view or function was created.
type PinnedCatalog struct {
	Catalog
	Relations map[string]Former             // see Object.Reads
	Calls     map[string][]*syntax.Function // see Object.Calls
}

// Lookup implements Catalog. It hides the columns that were added later.
func (c PinnedCatalog) Lookup(name string) (*Object, bool) {
	f, ok := c.Relations[name]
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

// PinCatalog returns the catalog in which to bind the stored text of a view.
func (o *Object) PinCatalog(c Catalog) Catalog {
	if then, nested := c.(PinnedCatalog); nested {
		c = then.Catalog
	}
	if len(o.Reads) == 0 && len(o.Calls) == 0 {
		return c
	}
	return PinnedCatalog{c, o.Reads, o.Calls}
}
