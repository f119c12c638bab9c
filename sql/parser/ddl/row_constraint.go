package ddl

import (
	"strings"

	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

const uniqueIsNotDelayed = "omit it; uniqueness is checked at the end of each statement, regardless of row order"

// uniqueColumn parses UNIQUE behind a column.
func uniqueColumn(c *cursor.Cursor, name string, col *syntax.ColumnDef) (syntax.UniqueDef, error) {
	d := syntax.UniqueDef{Name: name, At: c.Pos(), Columns: []syntax.ColumnRef{{At: syntax.At(col.At), Name: col.Name}}}
	c.Index++
	return d, uniqueRest(c, &d)
}

// unique parses UNIQUE (columns).
func unique(c *cursor.Cursor, name string) (d syntax.UniqueDef, err error) {
	d = syntax.UniqueDef{Name: name, At: c.Pos()}
	c.Index++
	d.NullsEqual = nullsNotDistinct(c)
	if c.Accept("using", "index") {
		return d, c.Src.Unsupported(d.At, "list the columns; the constraint creates its own index", "UNIQUE USING INDEX is not supported")
	}
	if d.Columns, err = keyColumns(c); err != nil {
		return d, err
	}
	if c.Accept("include") { // an index leads to whole rows anyway
		if _, err := keyColumns(c); err != nil {
			return d, err
		}
	}
	return d, uniqueRest(c, &d)
}

// laterKey parses PRIMARY KEY (columns) of a table that is there.
func laterKey(c *cursor.Cursor, name string) (d syntax.UniqueDef, err error) {
	d = syntax.UniqueDef{Name: name, At: c.Pos(), Primary: true}
	if !c.Accept("primary", "key") {
		return d, c.Expected("PRIMARY KEY")
	}
	if c.Accept("using", "index") {
		return d, c.Src.Unsupported(d.At, "list the columns, and drop the index", "PRIMARY KEY USING INDEX is not supported")
	}
	if d.Columns, err = keyColumns(c); err != nil {
		return d, err
	}
	if c.Accept("include") { // an index leads to whole rows anyway
		if _, err := keyColumns(c); err != nil {
			return d, err
		}
	}
	return d, uniqueRest(c, &d)
}

func uniqueRest(c *cursor.Cursor, d *syntax.UniqueDef) error {
	d.NullsEqual = d.NullsEqual || nullsNotDistinct(c)
	at := c.Pos()
	if deferrable, deferred := deferral(c); deferrable || deferred {
		return c.Src.Unsupported(at, uniqueIsNotDelayed, "DEFERRABLE is not supported for UNIQUE constraints")
	}
	return nil
}

// nullsNotDistinct parses NULLS [NOT] DISTINCT if it comes next.
func nullsNotDistinct(c *cursor.Cursor) bool {
	if c.Accept("nulls", "distinct") {
		return false
	}
	return c.Accept("nulls", "not", "distinct")
}

// foreignKey parses FOREIGN KEY (columns) REFERENCES ....
func foreignKey(c *cursor.Cursor, name string) (syntax.ReferenceDef, error) {
	at := c.Pos()
	if !c.Accept("foreign", "key") {
		return syntax.ReferenceDef{}, c.Expected("FOREIGN KEY")
	}
	columns, err := keyColumns(c)
	if err != nil {
		return syntax.ReferenceDef{}, err
	}
	if c.Peek() != "references" {
		return syntax.ReferenceDef{}, c.Expected("REFERENCES and the table")
	}
	d, err := references(c, name, columns...)
	d.At = at
	return d, err
}

// references parses REFERENCES table [(columns)] [MATCH ...] [ON DELETE ...] [ON UPDATE ...] [DEFERRABLE ...] [NOT VALID].
func references(c *cursor.Cursor, name string, columns ...syntax.ColumnRef) (d syntax.ReferenceDef, err error) {
	d = syntax.ReferenceDef{Name: name, At: c.Pos(), Columns: columns}
	c.Index++
	if d.Table, d.TableAt, err = clause.Relation(c, "the referenced table"); err != nil {
		return d, err
	}
	if c.Is(token.Open) {
		if d.Keys, err = keyColumns(c); err != nil {
			return d, err
		}
	}
	for {
		at := c.Pos()
		switch {
		case c.Accept("match", "simple"):
		case c.Accept("match", "full"):
			if len(columns) > 1 {
				return d, c.Src.Unsupported(at, "add a CHECK that all of the columns are NULL or none is", "MATCH FULL is not supported for multicolumn foreign keys")
			}
		case c.Peek() == "match":
			return d, c.Src.Unsupported(at, "omit it", "MATCH %s is not supported", strings.ToUpper(c.Word(c.Index+1)))
		case c.Accept("on", "delete"):
			if d.OnDelete, err = referenceAction(c); err != nil {
				return d, err
			}
		case c.Accept("on", "update"):
			if d.OnUpdate, err = referenceAction(c); err != nil {
				return d, err
			}
		default:
			if d.Deferrable, d.Deferred = deferral(c); d.Deferred {
				d.Deferrable = true
			}
			d.Unchecked = c.Accept("not", "valid")
			return d, nil
		}
	}
}

// referenceAction parses what follows ON DELETE and ON UPDATE.
func referenceAction(c *cursor.Cursor) (string, error) {
	at := c.Pos()
	switch {
	case c.Accept("no", "action"):
		return "", nil
	case c.Accept("cascade"):
		return syntax.ActionCascade, nil
	case c.Accept("restrict"):
		return syntax.ActionRestrict, nil
	case c.Accept("set", "null"), c.Accept("set", "default"):
		if c.Is(token.Open) {
			return "", c.Src.Unsupported(at, "omit the column list to set all columns of the key", "SET NULL and SET DEFAULT with a column list are not supported")
		}
		return "set " + c.Word(c.Index-1), nil
	}
	return "", c.Expected("CASCADE, RESTRICT, SET NULL, SET DEFAULT or NO ACTION")
}

// deferral parses [NOT] DEFERRABLE and INITIALLY IMMEDIATE | DEFERRED, as far as they come next.
func deferral(c *cursor.Cursor) (deferrable, deferred bool) {
	for {
		switch {
		case c.Accept("deferrable"):
			deferrable = true
		case c.Accept("not", "deferrable"), c.Accept("initially", "immediate"):
		case c.Accept("initially", "deferred"):
			deferred = true
		default:
			return deferrable, deferred
		}
	}
}

// tableConstraint parses a UNIQUE or FOREIGN KEY of a table.
func (p tableParser) tableConstraint(name string) error {
	if p.Peek() == "unique" {
		d, err := unique(p.Cursor, name)
		p.table.Uniques = append(p.table.Uniques, d)
		return err
	}
	d, err := foreignKey(p.Cursor, name)
	p.table.References = append(p.table.References, d)
	return err
}
