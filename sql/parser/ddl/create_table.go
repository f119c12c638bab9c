package ddl

import (
	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// tableParser parses columns and constraints into a table. ALTER TABLE and CREATE DOMAIN use it with a scratch table.
type tableParser struct {
	*cursor.Cursor
	table *syntax.CreateTable
}

var tableOptions = append([]string{"format", syntax.OptionProto, syntax.OptionDescriptor, syntax.OptionMessage, syntax.OptionSubject, syntax.OptionPartitions}, readingOptions...)

func createTable(c *cursor.Cursor) (syntax.Statement, error) {
	t := &syntax.CreateTable{CreateStream: syntax.CreateStream{Base: c.Base(), IfNotExists: acceptIfNotExists(c)}}
	var err error
	if t.Name, t.NameAt, err = clause.NewRelation(c, "the table's name"); err != nil {
		return nil, err
	}
	p := tableParser{c, t}
	if c.Peek() != "with" || !connects(c) { // else whoever is connected knows the columns
		if err := p.tableItems(); err != nil {
			return nil, err
		}
	}
	if t.Watermark != nil || appendOnly(c) {
		c.Accept("append", "only")
		return p.tableAsStream()
	}
	if err := (streamParser{c, &t.CreateStream}).streamWith(tableOptions); err != nil {
		return nil, err
	}
	if t.OnCommit, err = onCommit(c); err != nil {
		return nil, err
	}
	return t, c.Finish()
}

// tableItems parses (column or constraint, ...).
func (p tableParser) tableItems() error {
	if err := p.Require(token.Open, `"(" and the columns`); err != nil {
		return err
	}
	for {
		if err := p.tableItem(); err != nil {
			return err
		}
		if p.AcceptToken(token.Close) {
			return nil
		}
		if err := p.Require(token.Comma, `"," or ")"`); err != nil {
			return err
		}
	}
}

// tableItem parses a column or the primary key.
func (p tableParser) tableItem() error {
	name, err := constraintName(p.Cursor)
	if err != nil {
		return err
	}
	switch w := p.Peek(); {
	case w == "primary":
		p.table.KeyName = name
		return p.primaryKey()
	case w == "check":
		return p.tableCheck(name)
	case w == "unique" || w == "foreign":
		return p.tableConstraint(name)
	case w == "like":
		return p.tableLike()
	case excludes(p.Cursor):
		return refuseConstraint(p.Cursor, p.Pos(), w)
	case w == "watermark" && p.Word(p.Index+1) == "for":
		if connects(p.Cursor) || appendOnly(p.Cursor) {
			return streamParser{p.Cursor, &p.table.CreateStream}.watermark()
		}
		return p.Src.Unsupported(p.Pos(), "write CREATE STREAM, or add APPEND ONLY after the column list", "WATERMARK is not supported for tables")
	}
	col, err := nameAndType(p.Cursor)
	if err != nil {
		return err
	}
	if err := p.columnConstraints(&col); err != nil {
		return err
	}
	p.table.Columns = append(p.table.Columns, col)
	return nil
}

// columnConstraints parses what follows a column's type.
func (p tableParser) columnConstraints(col *syntax.ColumnDef) error {
	null := false
	for {
		name, err := constraintName(p.Cursor)
		if err != nil {
			return err
		}
		pos := p.Pos()
		w := p.Peek()
		never := col.NotNull || col.Identity != 0
		if null && (w == "not" || w == "generated") || never && w == "null" {
			return p.Src.Fail(pos, syntax.StateSyntax, "", "conflicting NULL/NOT NULL declarations for column %q of table %q", col.Name, p.table.Name)
		}
		switch {
		case p.Accept("primary", "key"):
			if err := p.table.SetKey(pos, syntax.ColumnRef{At: syntax.At(col.At), Name: col.Name}); err != nil {
				return err
			}
			p.table.KeyName = name
		case p.Accept("not", "null"):
			col.NotNull = true
		case p.Accept("null"):
			null = true
		case w == "check":
			if err := p.tableCheck(name); err != nil {
				return err
			}
		case w == "default":
			if col.Generated != "" {
				return p.Src.Fail(pos, syntax.StateSyntax, "", "both default and generation expression specified for column %q of table %q", col.Name, p.table.Name)
			}
			if col.Def != "" {
				return p.Src.Fail(pos, syntax.StateSyntax, "", "multiple default values specified for column %q of table %q", col.Name, p.table.Name)
			}
			if randomDefault(p.Cursor, col) {
				continue
			}
			if err := defaultValue(p.Cursor, col); err != nil {
				return err
			}
		case w == "generated":
			if col.Identity != 0 || col.Def != "" {
				return p.Src.Fail(pos, syntax.StateSyntax, "", "both default and identity specified for column %q of table %q", col.Name, p.table.Name)
			}
			if err := generated(p.Cursor, col); err != nil {
				return err
			}
		case w == "unique":
			d, err := uniqueColumn(p.Cursor, name, col)
			if err != nil {
				return err
			}
			p.table.Uniques = append(p.table.Uniques, d)
		case w == "references":
			d, err := references(p.Cursor, name, syntax.ColumnRef{At: syntax.At(col.At), Name: col.Name})
			if err != nil {
				return err
			}
			p.table.References = append(p.table.References, d)
		case w == "collate":
			return refuseConstraint(p.Cursor, pos, w)
		case w != "":
			return p.Expected(`"," or ")"`)
		default:
			return nil
		}
	}
}

func (p tableParser) tableCheck(name string) error {
	d, err := checkConstraint(p.Cursor, name)
	p.table.CheckDefs = append(p.table.CheckDefs, d)
	return err
}

// constraintName parses CONSTRAINT name, if it comes next.
func constraintName(c *cursor.Cursor) (string, error) {
	if !c.Accept("constraint") {
		return "", nil
	}
	name, _, err := c.Name("the name of a constraint")
	if err != nil {
		return "", err
	}
	switch c.Peek() {
	case "primary", "not", "null", "unique", "check", "foreign", "references", "exclude":
		return name, nil
	}
	return "", c.Expected("a constraint")
}

// primaryKey parses PRIMARY KEY (columns).
func (p tableParser) primaryKey() error {
	pos := p.Pos()
	if !p.Accept("primary", "key") {
		return p.Expected("PRIMARY KEY")
	}
	key, err := keyColumns(p.Cursor)
	if err != nil {
		return err
	}
	p.AcceptIgnored(syntax.StateWarning, "the key is enforced", "not", "enforced") // as Flink has it
	return p.table.SetKey(pos, key...)
}

// keyColumns parses (column, ...).
func keyColumns(c *cursor.Cursor) ([]syntax.ColumnRef, error) {
	if err := c.Require(token.Open, `"(" and the columns of the key`); err != nil {
		return nil, err
	}
	var key []syntax.ColumnRef
	for {
		name, pos, err := c.Name("a column")
		if err != nil {
			return nil, err
		}
		key = append(key, syntax.ColumnRef{At: syntax.At(pos), Name: name})
		if c.AcceptToken(token.Close) {
			return key, nil
		}
		if err := c.Require(token.Comma, `"," or ")"`); err != nil {
			return nil, err
		}
	}
}
