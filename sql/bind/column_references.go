package bind

import (
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// ColumnReference is a name that has been resolved to a column.
type ColumnReference struct {
	Name     *syntax.ColumnRef // nil if it is in the text of a function or a plain view
	Column   int               // is the same whenever equivalent texts are bound
	Relation uint64            // the ID of the relation, if the name refers to one of its columns
	Direct   bool              // it does so without a subquery in between
}

type columnReferences struct {
	src       *syntax.Source
	relations map[int]uint64 // by column
	all       []ColumnReference
	scans     map[uint64][]*syntax.FromItem // in src, by relation; nil if they are not wanted
}

func (r *columnReferences) noteScan(src *syntax.Source, f *syntax.FromItem, obj *sql.Object, cols []scopeColumn) {
	if r != nil && r.scans != nil && src == r.src {
		r.scans[obj.ID] = append(r.scans[obj.ID], f)
	}
	for i := 0; r != nil && i < len(cols); i++ {
		r.relations[cols[i].id], cols[i].scanned = obj.ID, true
	}
}

func (b *Binder) noteReference(name *syntax.ColumnRef, c *scopeColumn) {
	if b.a == nil || b.a.references == nil {
		return
	}
	r := b.a.references
	if b.src != r.src {
		name = nil
	}
	r.all = append(r.all, ColumnReference{name, c.id, r.relations[c.id], c.scanned})
}

// PolicyReferences binds the query of a policy in a catalog without restrictions, and returns its references to columns in order.
func PolicyReferences(query *syntax.Select, c sql.Catalog) ([]ColumnReference, error) {
	a := NewAnalyzer(query.Src, c, nil)
	a.references = &columnReferences{src: query.Src, relations: map[int]uint64{}}
	err := a.CheckPolicy(query)
	return a.references.all, err
}

// References binds a query in a catalog without restrictions. It returns its references to columns in order, and its items of FROM by relation.
func (a *Analyzer) References(query *syntax.Select) ([]ColumnReference, map[uint64][]*syntax.FromItem, error) {
	a.references = &columnReferences{src: a.Src, relations: map[int]uint64{}, scans: map[uint64][]*syntax.FromItem{}}
	_, err := a.Query(query)
	return a.references.all, a.references.scans, err
}
