package syntax

import (
	"strings"

	"github.com/millrace/millrace/record"
)

// CreateTable is CREATE TABLE [IF NOT EXISTS] name (columns, PRIMARY KEY (columns)) [WITH (format = ...)]. Expand puts the columns
// of LIKE into it, and TableOf makes the definition of its log.
type CreateTable struct {
	CreateStream
	Key        []ColumnRef // columns of the primary key
	KeyName    string      // what it is called; empty: as PostgreSQL calls it
	keyAt      int
	CheckDefs  []CheckDef
	Uniques    []UniqueDef
	References []ReferenceDef
	Likes      []LikeDef
	OnCommit   string // of a temporary table: what COMMIT does to it; empty: nothing
}

var tableOptions = append([]string{"format", "descriptor", "message", OptionSubject, OptionPartitions}, readingOptions...)

func (c *cursor) createTable() (Statement, error) {
	t := &CreateTable{CreateStream: CreateStream{Base: c.base(), IfNotExists: c.ifNotExists()}}
	var err error
	if t.Name, t.NameAt, err = c.newRelation("the table's name"); err != nil {
		return nil, err
	}
	if c.word(c.i) != "with" || !c.connects() { // else whoever is connected knows the columns
		if err := c.tableItems(t); err != nil {
			return nil, err
		}
	}
	if t.Watermark != nil || c.appendOnly() {
		c.accept("append", "only")
		return c.tableAsStream(t)
	}
	if err := c.streamWith(&t.CreateStream, tableOptions); err != nil {
		return nil, err
	}
	if t.OnCommit, err = c.onCommit(); err != nil {
		return nil, err
	}
	return t, c.finish()
}

// tableItems takes (column or constraint, ...).
func (c *cursor) tableItems(t *CreateTable) error {
	if err := c.need(tokenOpen, `"(" and the columns`); err != nil {
		return err
	}
	for {
		if err := c.tableItem(t); err != nil {
			return err
		}
		if c.acceptToken(tokenClose) {
			return nil
		}
		if err := c.need(tokenComma, `"," or ")"`); err != nil {
			return err
		}
	}
}

// tableItem takes a column or the primary key.
func (c *cursor) tableItem(t *CreateTable) error {
	name, err := c.constraintName()
	if err != nil {
		return err
	}
	switch w := c.word(c.i); {
	case w == "primary":
		t.KeyName = name
		return c.primaryKey(t)
	case w == "check":
		return c.tableCheck(t, name)
	case w == "unique" || w == "foreign":
		return c.tableConstraint(t, name)
	case w == "like":
		return c.tableLike(t)
	case c.excludes():
		return c.refuseConstraint(c.Pos(), w)
	case w == "watermark" && c.word(c.i+1) == "for":
		if c.connects() || c.appendOnly() {
			return c.watermark(&t.CreateStream)
		}
		return c.src.Unsupported(c.Pos(), "write CREATE STREAM, or add APPEND ONLY after the column list", "WATERMARK is not supported for tables")
	}
	col, err := c.nameAndType()
	if err != nil {
		return err
	}
	if err := c.columnConstraints(t, &col); err != nil {
		return err
	}
	t.Columns = append(t.Columns, col)
	return nil
}

// columnConstraints takes what stands behind a column's type.
func (c *cursor) columnConstraints(t *CreateTable, col *ColumnDef) error {
	null := false
	for {
		name, err := c.constraintName()
		if err != nil {
			return err
		}
		pos := c.Pos()
		w := c.word(c.i)
		never := col.NotNull || col.Identity != 0
		if null && (w == "not" || w == "generated") || never && w == "null" {
			return c.src.Fail(pos, StateSyntax, "", "conflicting NULL/NOT NULL declarations for column %q of table %q", col.Name, t.Name)
		}
		switch {
		case c.accept("primary", "key"):
			if err := t.SetKey(pos, ColumnRef{At: At(col.At), Name: col.Name}); err != nil {
				return err
			}
			t.KeyName = name
		case c.accept("not", "null"):
			col.NotNull = true
		case c.accept("null"):
			null = true
		case w == "check":
			if err := c.tableCheck(t, name); err != nil {
				return err
			}
		case w == "default":
			if col.Generated != "" {
				return c.src.Fail(pos, StateSyntax, "", "both default and generation expression specified for column %q of table %q", col.Name, t.Name)
			}
			if col.Def != "" {
				return c.src.Fail(pos, StateSyntax, "", "multiple default values specified for column %q of table %q", col.Name, t.Name)
			}
			if c.randomDefault(col) {
				continue
			}
			if err := c.defaultValue(col); err != nil {
				return err
			}
		case w == "generated":
			if col.Identity != 0 || col.Def != "" {
				return c.src.Fail(pos, StateSyntax, "", "both default and identity specified for column %q of table %q", col.Name, t.Name)
			}
			if err := c.generated(col); err != nil {
				return err
			}
		case w == "unique":
			d, err := c.uniqueColumn(name, col)
			if err != nil {
				return err
			}
			t.Uniques = append(t.Uniques, d)
		case w == "references":
			d, err := c.references(name, ColumnRef{At: At(col.At), Name: col.Name})
			if err != nil {
				return err
			}
			t.References = append(t.References, d)
		case w == "collate":
			return c.refuseConstraint(pos, w)
		case w != "":
			return c.expect(`"," or ")"`)
		default:
			return nil
		}
	}
}

func (c *cursor) tableCheck(t *CreateTable, name string) error {
	d, err := c.check(name)
	t.CheckDefs = append(t.CheckDefs, d)
	return err
}

// constraintName takes CONSTRAINT name, if it comes next.
func (c *cursor) constraintName() (string, error) {
	if !c.accept("constraint") {
		return "", nil
	}
	name, _, err := c.name("the name of a constraint")
	if err != nil {
		return "", err
	}
	switch c.word(c.i) {
	case "primary", "not", "null", "unique", "check", "foreign", "references", "exclude":
		return name, nil
	}
	return "", c.expect("a constraint")
}

// primaryKey takes PRIMARY KEY (columns).
func (c *cursor) primaryKey(t *CreateTable) error {
	pos := c.Pos()
	if !c.accept("primary", "key") {
		return c.expect("PRIMARY KEY")
	}
	key, err := c.keyColumns()
	if err != nil {
		return err
	}
	c.acceptIgnored(misleading, "the key is enforced", "not", "enforced") // as Flink has it
	return t.SetKey(pos, key...)
}

// keyColumns takes (column, ...).
func (c *cursor) keyColumns() ([]ColumnRef, error) {
	if err := c.need(tokenOpen, `"(" and the columns of the key`); err != nil {
		return nil, err
	}
	var key []ColumnRef
	for {
		name, pos, err := c.name("a column")
		if err != nil {
			return nil, err
		}
		key = append(key, ColumnRef{At: At(pos), Name: name})
		if c.acceptToken(tokenClose) {
			return key, nil
		}
		if err := c.need(tokenComma, `"," or ")"`); err != nil {
			return nil, err
		}
	}
}

// FirstNumber is where the table's own numbers begin, those of the first column that takes them one by one; 0: there is none.
func (t *CreateTable) FirstNumber() int64 {
	for _, c := range t.Columns {
		if c.Identity != 0 && c.Numbers == nil {
			return max(c.start, 1)
		}
	}
	return 0
}

// NumberedApart returns the columns that INSERT numbers and not with the table's own numbers.
func (t *CreateTable) NumberedApart() []ColumnDef {
	var out []ColumnDef
	own := false
	for _, c := range t.Columns {
		switch {
		case c.Identity == 0:
		case c.Numbers == nil && !own:
			own = true
		default:
			if c.Numbers == nil && c.start > 1 {
				c.Numbers = &SequenceOptions{At: c.At, Start: &c.start}
			}
			out = append(out, c)
		}
	}
	return out
}

// SetKey makes columns the primary key; there is one at most.
func (t *CreateTable) SetKey(pos int, key ...ColumnRef) error {
	if t.Key != nil {
		return t.Src.Fail(pos, StateBadTable, "", "table %q has more than one primary key", t.Name)
	}
	t.Key, t.keyAt = key, pos
	return nil
}

// KeyName is what PostgreSQL calls the primary key of a table, its index and constraint, unless somebody names it.
func KeyName(table string) string {
	for len(table)+len("_pkey") > MaxNameBytes {
		table = strings.ToValidUTF8(table[:len(table)-1], "")
	}
	return table + "_pkey"
}

// RowColumn is the key of a table without a PRIMARY KEY of its own: an identity column that INSERT and COPY number. It can be named, but * and
// what lists a table's columns leave it out.
const RowColumn = "_row"

// IsHidden tells whether * leaves a column of a table out.
func IsHidden(column string) bool { return column == RowColumn || record.IsComputed(column) }
