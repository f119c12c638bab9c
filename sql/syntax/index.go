package syntax

import (
	"strconv"
	"strings"
)

// MaxIndexColumns bounds the columns of one index, as PostgreSQL does.
const MaxIndexColumns = 32

// CreateIndex is CREATE INDEX [IF NOT EXISTS] [name] ON view | table (column, ...).
type CreateIndex struct {
	Base
	Name        string
	On          string
	Columns     []string
	Order       []uint32 // of the columns, as IndexOrder has it; empty: all ascending
	IfNotExists bool

	OnAt      int
	Unnamed   bool // Name is the first of those that it may get; see NameAfter
	OnRef     NameRef
	ColumnsAt []int
	Included  []ColumnRef // INCLUDE (...): an index leads to whole rows anyway

	Exprs      []IndexExpression // those of a unique one; Columns has only a name for them, which the index's is made of
	Unique     bool
	NullsEqual bool  // NULLS NOT DISTINCT of a unique one
	Where      *Span // its condition; nil: it is of all rows

	// Lacks says why there can't be such an index, as PostgreSQL has it. Answers are the same without.
	Lacks error
}

// IndexExpression is an expression that an index is over.
type IndexExpression struct {
	Column int // its place among the columns
	Text   Span
}

// NameAfter returns the name, as PostgreSQL makes it, of an index that was given none, where n of those before it are taken.
func (s *CreateIndex) NameAfter(n int) string {
	end := "_idx"
	if n > 0 {
		end += strconv.Itoa(n)
	}
	name := s.OnRef.Name + "_" + strings.Join(s.Columns, "_")
	for len(name)+len(end) > MaxNameBytes {
		name = strings.ToValidUTF8(name[:len(name)-1], "")
	}
	return InSchemaOf(s.OnRef, name+end)
}

// Parts of the order that an index is declared with, as PostgreSQL's catalog has them. An index finds rows and doesn't order them, so that it is the same
// whatever they say; but tools compare them with what they want.
const (
	IndexDescending = 1 << iota
	IndexNullsFirst
)

// IndexOrderText is what CREATE INDEX says of a column's order, with a blank before it.
func IndexOrderText(order []uint32, column int) string {
	if column >= len(order) {
		return ""
	}
	return [...]string{"", " DESC NULLS LAST", " NULLS FIRST", " DESC"}[order[column]&(IndexDescending|IndexNullsFirst)]
}
