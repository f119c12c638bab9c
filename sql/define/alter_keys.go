package define

import (
	"cmp"
	"slices"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// KeyChange is the part of ALTER TABLE that concerns primary keys, UNIQUE constraints and foreign keys.
type KeyChange struct {
	Drop, Validate []string
	// Declared is the name of a key that the table has had, and that is its primary key from now on; empty: none is.
	Declared   string
	Cascade    bool
	promised   []syntax.ColumnRef // of a new primary key, which may have been NULL so far
	uniques    []syntax.UniqueDef
	references []syntax.ReferenceDef
	src        *syntax.Source
	to         string
	name       string // within its schema
}

// Counts returns how many UNIQUE constraints and foreign keys the statement adds.
func (k *KeyChange) Counts() (uniques, references int) { return len(k.uniques), len(k.references) }

// Adds reports whether the statement adds a constraint.
func (k *KeyChange) Adds() bool { return len(k.uniques)+len(k.references) > 0 }

// Added validates the new constraints against the current table, and returns both.
func (k *KeyChange) Added(c sql.Catalog) (*sql.Object, *DeclaredKeys, error) {
	o, err := sql.FindWritableTable(k.src, c, k.to, 0)
	if err != nil {
		return nil, nil, err
	}
	keys, err := addedKeys(k.src, o, k.name, o.Columns, k.uniques, k.references, c)
	return o, keys, err
}

// SplitKeys separates the KeyChange of an ALTER from its other actions. name is the table's name without its schema. Errors are 42704 and those of
// TableKeys.
func SplitKeys(s *syntax.AlterColumns, name string, c sql.Catalog) (*syntax.AlterColumns, *KeyChange, error) {
	k := &KeyChange{src: s.Src, to: s.Name, name: name}
	o, ok := c.Lookup(s.Name)
	if !ok || o.Kind != syntax.ObjectTable {
		for _, a := range s.Actions {
			if ok && (len(a.Uniques)+len(a.References) > 0 || a.What == syntax.ActionValidate) {
				return nil, nil, s.Src.Fail(a.At, syntax.StateWrongObject, "only tables have such constraints", "%q is %s, and has no constraint of this kind", s.Name, o.Kind.One())
			}
		}
		return s, k, nil
	}
	rest := *s
	rest.Actions = nil
	columns := slices.Clone(o.Columns) // as they will be
	for _, a := range s.Actions {
		if a.What == syntax.ActionAdd && columns.Index(a.Name) >= 0 && a.Lenient {
			rest.Actions = append(rest.Actions, a)
			continue
		}
		uniques, err := k.primary(&a, o)
		if err != nil {
			return nil, nil, err
		}
		k.uniques, k.references = append(k.uniques, uniques...), append(k.references, a.References...)
		switch a.What {
		case syntax.ActionAddKey:
			continue
		case syntax.ActionAdd:
			columns = append(columns, record.Field{Name: a.Name, Type: a.Type, Declared: a.Limit})
		case syntax.ActionValidate:
			if slices.ContainsFunc(o.Stream.Checks, func(c *millracev1.Check) bool { return c.Name == a.Name }) {
				continue // every row obeys it since it was made
			}
			if !slices.ContainsFunc(o.References, func(r sql.Reference) bool { return r.Name == a.Name }) {
				return nil, nil, s.Src.Fail(a.At, syntax.StateNoObject, "", "constraint %q of relation %q does not exist", a.Name, o.Name)
			}
			k.Validate = append(k.Validate, a.Name)
			continue
		case syntax.ActionDropCheck:
			if o.IsOwnKeyName(a.Name) {
				return nil, nil, s.Src.Unsupported(a.At, "create a new table and copy the rows into it", "dropping the primary key of table %q is not supported", o.Name)
			}
			if hasKey(o, a.Name) {
				k.Drop, k.Cascade = append(k.Drop, a.Name), k.Cascade || a.Cascade
				continue
			}
		}
		rest.Actions = append(rest.Actions, a)
	}
	for _, c := range k.promised {
		rest.Actions = append(rest.Actions, syntax.ColumnAction{ColumnDef: syntax.ColumnDef{Name: c.Name, At: c.Pos()}, What: syntax.ActionSetNotNull})
	}
	if k.Adds() { // before anything is changed
		kept := *o
		kept.Uniques = slices.DeleteFunc(slices.Clone(o.Uniques), func(u sql.Unique) bool { return slices.Contains(k.Drop, u.Name) })
		kept.References = slices.DeleteFunc(slices.Clone(o.References), func(r sql.Reference) bool { return slices.Contains(k.Drop, r.Name) })
		if _, err := addedKeys(s.Src, &kept, name, columns, k.uniques, k.references, c); err != nil {
			return nil, nil, err
		}
	}
	return &rest, k, nil
}

// primary looks for a primary key among the constraints that an action adds, and returns those that are to be made.
func (k *KeyChange) primary(a *syntax.ColumnAction, o *sql.Object) ([]syntax.UniqueDef, error) {
	at := slices.IndexFunc(a.Uniques, func(u syntax.UniqueDef) bool { return u.Primary })
	if at < 0 {
		return a.Uniques, nil
	}
	u := a.Uniques[at]
	has, _ := o.PrimaryKey()
	twice := slices.ContainsFunc(k.uniques, func(u syntax.UniqueDef) bool { return u.Primary }) || k.Declared != ""
	if twice || has != nil && (o.HasAddedKey() || o.KeyName != "" || declaresKey(o)) {
		return nil, k.src.Fail(u.At, syntax.StateBadTable, "", "multiple primary keys for table %q are not allowed", o.Name)
	}
	if has != nil && syntax.SameColumns(u.Columns, sql.ColumnNames(o.Columns, has)) {
		k.Declared = cmp.Or(u.Name, o.OwnKeyName())
		return slices.Delete(slices.Clone(a.Uniques), at, at+1), nil
	}
	if a.What == syntax.ActionAdd { // the new column is the key
		a.NotNull = true
		return a.Uniques, nil
	}
	for _, c := range u.Columns {
		if i := o.Columns.Index(c.Name); i < 0 || !o.Stream.Columns[i].NotNull {
			k.promised = append(k.promised, c)
		}
	}
	return a.Uniques, nil
}

// declaresKey tells whether the statement that made a table has a PRIMARY KEY: without one an identity column is the key.
func declaresKey(o *sql.Object) bool {
	list, err := parser.Parse(o.Text)
	if err != nil || len(list) != 1 {
		return true
	}
	switch t := list[0].(type) {
	case *syntax.CreateTableAs:
		return false
	case *syntax.CreateTable:
		return t.Key != nil || len(t.Likes) > 0
	}
	return true
}

// hasKey tells whether a table has a UNIQUE constraint or foreign key of a name.
func hasKey(o *sql.Object, name string) bool {
	return slices.ContainsFunc(o.Uniques, func(u sql.Unique) bool { return !u.Bare && u.Name == name }) ||
		slices.ContainsFunc(o.References, func(r sql.Reference) bool { return r.Name == name })
}

// UniqueIndex returns the constraint that CREATE UNIQUE INDEX adds to a table. name is the index's name without its schema.
func UniqueIndex(s *syntax.CreateIndex, name string, o *sql.Object, c sql.Catalog) (*DeclaredKeys, error) {
	if o.Kind != syntax.ObjectTable || o.Connector != nil {
		return nil, s.Src.Fail(s.OnAt, syntax.StateWrongObject, "omit UNIQUE", "%q is %s, but a unique index requires a table that is written with SQL statements", s.On, o.Kind.One())
	}
	d := syntax.UniqueDef{Name: name, At: s.From, NullsEqual: s.NullsEqual, Where: s.Where}
	for i, name := range s.Columns {
		d.Columns = append(d.Columns, syntax.ColumnRef{At: syntax.At(s.ColumnsAt[i]), Name: name})
	}
	keys, err := addedKeys(s.Src, o, o.Name, o.Columns, []syntax.UniqueDef{d}, nil, c)
	if err == nil {
		keys.Uniques[0].Bare, keys.Uniques[0].Order = true, s.Order
	}
	return keys, err
}
