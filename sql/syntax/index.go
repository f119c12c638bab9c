package syntax

import (
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/internal/fault"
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
	on        naming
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

// createIndex parses what stands behind CREATE.
func (c *cursor) createIndex() (*CreateIndex, error) {
	s := &CreateIndex{Base: c.base()}
	err := c.index(s)
	if fault.KindOf(err) == fault.Unsupported && s.On != "" && !s.Unique {
		if _, wrong := parseText(c.src.Text[c.tokens[0].from:c.end()]); wrong == nil {
			s.Lacks, err = err, nil
		}
	}
	if err != nil {
		return nil, err
	}
	return s, nil
}

func (c *cursor) index(s *CreateIndex) error {
	c.i = 1
	s.Unique = c.accept("unique")
	if !c.accept("index") {
		return c.expect("INDEX")
	}
	c.accept("concurrently") // it always is
	s.IfNotExists = c.ifNotExists()
	var err error
	if !c.accept("on") {
		var nameAt int
		if s.Name, nameAt, err = c.name("the index's name"); err != nil {
			return err
		}
		if err := CheckName(c.src, nameAt, s.Name); err != nil {
			return err
		}
		if !c.accept("on") {
			return c.expect("ON and the name of a view")
		}
	}
	c.accept("only")
	on, at, err := c.existing("the name of a view")
	if err != nil {
		return err
	}
	s.On, s.OnAt, s.on = on.stored, at, on
	const oneMethod = "there is only one index method"
	if c.accept("using") && !c.accept("btree") && !c.acceptIgnored(harmless, oneMethod, "hash") && !c.acceptIgnored(harmless, oneMethod, "brin") {
		return c.src.Unsupported(c.Pos(), "omit USING", "index method %s is not supported", upper(c.word(c.i)))
	}
	if err := c.indexColumns(s); err != nil {
		return err
	}
	if s.Unnamed = s.Name == ""; s.Unnamed {
		s.Name = s.NameAfter(0)
	} else {
		s.Name = beside(on, s.Name)
	}
	if c.acceptIgnored(harmless, "an index finds whole rows", "include") {
		also := &CreateIndex{}
		if err := c.indexColumns(also); err != nil {
			return err
		}
		for i, name := range also.Columns {
			s.Included = append(s.Included, ColumnRef{At: At(also.ColumnsAt[i]), Name: name})
		}
	}
	if s.Unique {
		s.NullsEqual = c.nullsNotDistinct()
		if c.accept("where") {
			s.Where = &Span{From: c.Pos(), To: c.end()}
			return nil
		}
	}
	if w := c.word(c.i); w == "where" || w == "with" || w == "tablespace" || w == "nulls" {
		return c.src.Unsupported(c.Pos(), "create the index on plain columns, without a WHERE clause", "%s in CREATE INDEX is not supported", upper(w))
	}
	return c.finish()
}

// NameAfter returns the name, as PostgreSQL makes it, of an index that was given none, where n of those before it are taken.
func (s *CreateIndex) NameAfter(n int) string {
	end := "_idx"
	if n > 0 {
		end += strconv.Itoa(n)
	}
	name := s.on.name + "_" + strings.Join(s.Columns, "_")
	for len(name)+len(end) > MaxNameBytes {
		name = strings.ToValidUTF8(name[:len(name)-1], "")
	}
	return beside(s.on, name+end)
}

func (c *cursor) indexColumns(s *CreateIndex) error {
	if err := c.need(tokenOpen, `"(" and the columns`); err != nil {
		return err
	}
	for {
		if !c.done() && c.tokens[c.i].tok == tokenOpen || c.i+1 < len(c.tokens) && c.tokens[c.i+1].tok == tokenOpen {
			if !s.Unique {
				return c.src.Unsupported(c.Pos(), "add the expression as a generated column of the table or a column of the view, and index that column", "expression indexes are supported only with UNIQUE")
			}
			c.indexExpression(s)
		} else {
			name, pos, err := c.name("a column")
			if err != nil {
				return err
			}
			s.Columns, s.ColumnsAt = append(s.Columns, name), append(s.ColumnsAt, pos)
		}
		if slices.Contains(byteOrders, c.word(c.i)) {
			c.i++
		}
		if w := c.word(c.i); w == "collate" {
			return c.src.Unsupported(c.Pos(), "text is compared bytewise", "%s in CREATE INDEX is not supported", upper(w))
		}
		c.indexOrder(s)
		if c.acceptToken(tokenClose) {
			return nil
		}
		if err := c.need(tokenComma, `"," or ")"`); err != nil {
			return err
		}
	}
}

// Parts of the order that an index is declared with, as PostgreSQL's catalog has them. An index finds rows and doesn't order them, so that it is the same
// whatever they say; but tools compare them with what they want.
const (
	IndexDescending = 1 << iota
	IndexNullsFirst
)

// indexOrder takes the order of the column before it.
func (c *cursor) indexOrder(s *CreateIndex) {
	order := uint32(0)
	if !c.accept("asc") && c.accept("desc") {
		order = IndexDescending | IndexNullsFirst
	}
	if c.accept("nulls", "first") {
		order |= IndexNullsFirst
	} else if c.accept("nulls", "last") {
		order &^= IndexNullsFirst
	}
	if order != 0 {
		c.src.noEffect(c.tokens[0].from, harmless, "the sort order", "an index finds rows, but does not sort them")
		s.Order = append(s.Order, make([]uint32, len(s.Columns)-len(s.Order))...)
		s.Order[len(s.Columns)-1] = order
	} else if len(s.Order) > 0 {
		s.Order = append(s.Order, 0)
	}
}

// IndexOrderText is what CREATE INDEX says of a column's order, with a blank before it.
func IndexOrderText(order []uint32, column int) string {
	if column >= len(order) {
		return ""
	}
	return [...]string{"", " DESC NULLS LAST", " NULLS FIRST", " DESC"}[order[column]&(IndexDescending|IndexNullsFirst)]
}

// indexExpression takes a function's call, or an expression in parentheses.
func (c *cursor) indexExpression(s *CreateIndex) {
	name, from := "expr", c.i // as PostgreSQL calls it
	if c.tokens[c.i].tok != tokenOpen {
		name = LowerASCII(c.text(c.i))
		c.i++
	}
	end := max(c.closing(c.i), c.i)
	text := Span{c.tokens[from].from, c.tokens[end].to}
	if from == c.i && end > from+1 {
		text = Span{c.tokens[from+1].from, c.tokens[end-1].to}
		if w := c.word(from + 1); w != "" && c.tokens[from+2].tok == tokenOpen && c.closing(from+2) == end-1 {
			name = w
		}
	}
	s.Exprs = append(s.Exprs, IndexExpression{len(s.Columns), text})
	s.Columns, s.ColumnsAt = append(s.Columns, name), append(s.ColumnsAt, c.tokens[from].from)
	c.i = end + 1
}

// byteOrders are the operator classes that compare text by bytes, as every index does here.
var byteOrders = []string{"text_pattern_ops", "varchar_pattern_ops", "bpchar_pattern_ops", "text_ops", "varchar_ops"}

// dropIndex parses what stands behind DROP INDEX.
func (c *cursor) dropIndex(d *Drop) (*Drop, error) {
	d.Kind = ObjectIndex
	c.accept("concurrently")
	d.IfExists = c.accept("if", "exists")
	for more := true; more; more = c.acceptToken(tokenComma) {
		name, _, err := c.relation("the name of an index")
		if err != nil {
			return nil, err
		}
		d.Names = append(d.Names, name)
	}
	if !c.accept("restrict") {
		c.accept("cascade") // nothing depends on an index
	}
	return d, c.finish()
}
