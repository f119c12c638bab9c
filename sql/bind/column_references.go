package bind

import (
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// ColumnReference is a name that has been resolved to a column.
type ColumnReference struct {
	Name     *syntax.ColumnRef // nil if it is in the text of a function or a plain view
	Column   int               // is the same whenever equivalent texts are bound
	Relation uint64            // the ID of the relation, if the name refers directly to one of its columns
}

type columnReferences struct {
	src       *syntax.Source
	relations map[int]uint64 // by column
	all       []ColumnReference
}

func (r *columnReferences) noteScan(obj *sql.Object, cols []scopeColumn) {
	for i := 0; r != nil && i < len(cols); i++ {
		r.relations[cols[i].id] = obj.ID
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
	r.all = append(r.all, ColumnReference{name, c.id, r.relations[c.id]})
}

// PolicyReferences binds the query of a policy in a catalog without restrictions, and returns its references to columns in order.
func PolicyReferences(query *syntax.Select, c sql.Catalog) ([]ColumnReference, error) {
	a := NewAnalyzer(query.Src, c, nil)
	a.references = &columnReferences{src: query.Src, relations: map[int]uint64{}}
	err := a.CheckPolicy(query)
	return a.references.all, err
}
