package ddl

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/pgparser"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// indexParser parses the definition of an index.
type indexParser struct {
	*cursor.Cursor
	index *syntax.CreateIndex
}

// createIndex parses what follows CREATE.
func createIndex(c *cursor.Cursor) (*syntax.CreateIndex, error) {
	s := &syntax.CreateIndex{Base: c.Base()}
	err := indexParser{c, s}.indexDefinition()
	if fault.KindOf(err) == fault.Unsupported && s.On != "" && !s.Unique {
		if _, wrong := pgparser.Parse(c.Src.Text[c.Start():c.End()]); wrong == nil {
			s.Lacks, err = err, nil
		}
	}
	if err != nil {
		return nil, err
	}
	return s, nil
}

func (p indexParser) indexDefinition() error {
	p.Index = 1
	p.index.Unique = p.Accept("unique")
	if !p.Accept("index") {
		return p.Expected("INDEX")
	}
	p.Accept("concurrently") // it always is
	p.index.IfNotExists = acceptIfNotExists(p.Cursor)
	var err error
	if !p.Accept("on") {
		var nameAt int
		if p.index.Name, nameAt, err = p.Name("the index's name"); err != nil {
			return err
		}
		if err := syntax.CheckName(p.Src, nameAt, p.index.Name); err != nil {
			return err
		}
		if !p.Accept("on") {
			return p.Expected("ON and the name of a view")
		}
	}
	p.Accept("only")
	on, at, err := clause.RelationRef(p.Cursor, "the name of a view")
	if err != nil {
		return err
	}
	p.index.On, p.index.OnAt, p.index.OnRef = on.Stored, at, on
	const oneMethod = "there is only one index method"
	if p.Accept("using") && !p.Accept("btree") && !p.AcceptIgnored(syntax.StateNotice, oneMethod, "hash") && !p.AcceptIgnored(syntax.StateNotice, oneMethod, "brin") {
		return p.Src.Unsupported(p.Pos(), "omit USING", "index method %s is not supported", strings.ToUpper(p.Peek()))
	}
	if err := p.indexColumns(); err != nil {
		return err
	}
	if p.index.Unnamed = p.index.Name == ""; p.index.Unnamed {
		p.index.Name = p.index.NameAfter(0)
	} else {
		p.index.Name = syntax.InSchemaOf(on, p.index.Name)
	}
	if p.AcceptIgnored(syntax.StateNotice, "an index finds whole rows", "include") {
		also := &syntax.CreateIndex{}
		if err := (indexParser{p.Cursor, also}).indexColumns(); err != nil {
			return err
		}
		for i, name := range also.Columns {
			p.index.Included = append(p.index.Included, syntax.ColumnRef{At: syntax.At(also.ColumnsAt[i]), Name: name})
		}
	}
	if p.index.Unique {
		p.index.NullsEqual = nullsNotDistinct(p.Cursor)
		if p.Accept("where") {
			p.index.Where = &syntax.Span{From: p.Pos(), To: p.End()}
			return nil
		}
	}
	if w := p.Peek(); w == "where" || w == "with" || w == "tablespace" || w == "nulls" {
		return p.Src.Unsupported(p.Pos(), "create the index on plain columns, without a WHERE clause", "%s in CREATE INDEX is not supported", strings.ToUpper(w))
	}
	return p.Finish()
}

func (p indexParser) indexColumns() error {
	if err := p.Require(token.Open, `"(" and the columns`); err != nil {
		return err
	}
	for {
		if p.Is(token.Open) || p.Index+1 < len(p.Tokens) && p.Tokens[p.Index+1].Kind == token.Open {
			if !p.index.Unique {
				return p.Src.Unsupported(p.Pos(), "add the expression as a generated column of the table or a column of the view, and index that column", "expression indexes are supported only with UNIQUE")
			}
			p.indexExpression()
		} else {
			name, pos, err := p.Name("a column")
			if err != nil {
				return err
			}
			p.index.Columns, p.index.ColumnsAt = append(p.index.Columns, name), append(p.index.ColumnsAt, pos)
		}
		if slices.Contains(byteOrders, p.Peek()) {
			p.Index++
		}
		if w := p.Peek(); w == "collate" {
			return p.Src.Unsupported(p.Pos(), "text is compared bytewise", "%s in CREATE INDEX is not supported", strings.ToUpper(w))
		}
		p.indexOrder()
		if p.AcceptToken(token.Close) {
			return nil
		}
		if err := p.Require(token.Comma, `"," or ")"`); err != nil {
			return err
		}
	}
}

// indexOrder parses the order of the column before it.
func (p indexParser) indexOrder() {
	order := uint32(0)
	if !p.Accept("asc") && p.Accept("desc") {
		order = syntax.IndexDescending | syntax.IndexNullsFirst
	}
	if p.Accept("nulls", "first") {
		order |= syntax.IndexNullsFirst
	} else if p.Accept("nulls", "last") {
		order &^= syntax.IndexNullsFirst
	}
	if order != 0 {
		p.Src.NoteIgnored(p.Start(), syntax.StateNotice, "the sort order", "an index finds rows, but does not sort them")
		p.index.Order = append(p.index.Order, make([]uint32, len(p.index.Columns)-len(p.index.Order))...)
		p.index.Order[len(p.index.Columns)-1] = order
	} else if len(p.index.Order) > 0 {
		p.index.Order = append(p.index.Order, 0)
	}
}

// indexExpression parses a function's call, or an expression in parentheses.
func (p indexParser) indexExpression() {
	name, from := "expr", p.Index // as PostgreSQL calls it
	if p.Tokens[p.Index].Kind != token.Open {
		name = syntax.LowerASCII(p.Text(p.Index))
		p.Index++
	}
	end := max(p.Closing(p.Index), p.Index)
	text := syntax.Span{From: p.Tokens[from].From, To: p.Tokens[end].To}
	if from == p.Index && end > from+1 {
		text = syntax.Span{From: p.Tokens[from+1].From, To: p.Tokens[end-1].To}
		if w := p.Word(from + 1); w != "" && p.Tokens[from+2].Kind == token.Open && p.Closing(from+2) == end-1 {
			name = w
		}
	}
	p.index.Exprs = append(p.index.Exprs, syntax.IndexExpression{Column: len(p.index.Columns), Text: text})
	p.index.Columns, p.index.ColumnsAt = append(p.index.Columns, name), append(p.index.ColumnsAt, p.Tokens[from].From)
	p.Index = end + 1
}

// byteOrders are the operator classes that compare text by bytes, as every index does here.
var byteOrders = []string{"text_pattern_ops", "varchar_pattern_ops", "bpchar_pattern_ops", "text_ops", "varchar_ops"}

// dropIndex parses what follows DROP INDEX.
func dropIndex(c *cursor.Cursor, d *syntax.Drop) (*syntax.Drop, error) {
	d.Kind = syntax.ObjectIndex
	c.Accept("concurrently")
	d.IfExists = c.Accept("if", "exists")
	for more := true; more; more = c.AcceptToken(token.Comma) {
		name, _, err := clause.Relation(c, "the name of an index")
		if err != nil {
			return nil, err
		}
		d.Names = append(d.Names, name)
	}
	if !c.Accept("restrict") {
		c.Accept("cascade") // nothing depends on an index
	}
	return d, c.Finish()
}
