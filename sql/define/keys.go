package define

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// DeclaredKeys are the UNIQUE constraints and foreign keys that a statement declares of one table.
type DeclaredKeys struct {
	Uniques    []sql.Unique
	References []sql.Reference
}

// keyScope is the table that keys are declared of.
type keyScope struct {
	src      *syntax.Source
	c        sql.Catalog
	table    string // as it is stored
	name     string // within its schema
	columns  record.Schema
	key      []string
	uniques  []sql.Unique // that can be referred to
	taken    []string     // names of constraints
	released []string     // names of constraints that the same statement may drop
	creating bool         // the table isn't there yet
}

// TableKeys validates the UNIQUE constraints and foreign keys of CREATE TABLE. name is the table's name without its schema. Errors include 42703, 42701
// (a duplicate column) and 42710 (a duplicate name); for foreign keys also 42P01, 42809 (not a table), 42830 (no matching key), 42804 (different types)
// and 42501.
func TableKeys(t *syntax.CreateTable, name string, c sql.Catalog) (*DeclaredKeys, error) {
	s := &keyScope{src: t.Src, c: c, table: t.Name, name: name, creating: true}
	for _, col := range t.Columns {
		s.columns = append(s.columns, record.Field{Name: col.Name, Type: col.Type, Declared: col.Limit})
	}
	for _, k := range t.Key {
		s.key = append(s.key, k.Name)
	}
	for _, d := range t.CheckDefs {
		s.taken = append(s.taken, d.Name)
	}
	s.taken = append(s.taken, t.KeyName)
	return s.declared(t.Uniques, t.References)
}

// addedKeys checks those that ALTER TABLE or CREATE UNIQUE INDEX adds to a table, whose columns may be others by then.
func addedKeys(src *syntax.Source, o *sql.Object, name string, columns record.Schema, uniques []syntax.UniqueDef, references []syntax.ReferenceDef, c sql.Catalog) (*DeclaredKeys, error) {
	s := &keyScope{src: src, c: c, table: o.Name, name: name, columns: columns, key: o.Stream.PrimaryKey, uniques: o.Uniques}
	if stored, ok := c.Lookup(o.Name); ok {
		s.released = []string{stored.OwnKeyName()}
		for _, u := range stored.Uniques {
			s.released = append(s.released, u.Name)
		}
	}
	for _, d := range o.Stream.Checks {
		s.taken = append(s.taken, d.Name)
	}
	for _, u := range o.Uniques {
		s.taken = append(s.taken, u.Name)
	}
	if _, own := o.PrimaryKey(); !o.HasAddedKey() {
		s.taken = append(s.taken, own)
	}
	for _, r := range o.References {
		s.taken = append(s.taken, r.Name)
	}
	return s.declared(uniques, references)
}

func (s *keyScope) declared(uniques []syntax.UniqueDef, references []syntax.ReferenceDef) (*DeclaredKeys, error) {
	out := &DeclaredKeys{}
	for _, d := range uniques {
		s.taken = append(s.taken, d.Name)
	}
	for _, d := range references {
		s.taken = append(s.taken, d.Name)
	}
	for i := range uniques {
		d := &uniques[i]
		columns, err := s.places(d.Columns, "column %q named in key does not exist")
		if err != nil {
			return nil, err
		}
		label, of := "key", d.Columns
		if d.Primary {
			label, of = "pkey", nil
		}
		name, err := s.called(d.Name, d.At, of, label)
		if err != nil {
			return nil, err
		}
		u := sql.Unique{Name: name, Columns: columns, NullsEqual: d.NullsEqual, Primary: d.Primary}
		if d.Where != nil {
			if u.Where, err = rowConditionAt(s.src, *d.Where, s.name, s.columns, "WHERE"); err != nil {
				return nil, err
			}
		}
		out.Uniques, s.uniques = append(out.Uniques, u), append(s.uniques, u)
	}
	for i := range references {
		r, err := s.reference(&references[i])
		if err != nil {
			return nil, err
		}
		out.References = append(out.References, *r)
	}
	return out, nil
}

// places returns where columns are; message is of one that isn't there.
func (s *keyScope) places(refs []syntax.ColumnRef, message string) ([]int, error) {
	var out []int
	for _, r := range refs {
		at := s.columns.Index(r.Name)
		switch {
		case at < 0:
			return nil, s.src.Fail(r.Pos(), syntax.StateNoColumn, syntax.Suggest(r.Name, syntax.NamesOf(s.columns)), message, r.Name)
		case slices.Contains(out, at):
			return nil, s.src.Fail(r.Pos(), syntax.StateDuplicate, "", "column %q appears twice in a constraint", r.Name)
		}
		out = append(out, at)
	}
	return out, nil
}

// called returns a constraint's name: as it was given, or as PostgreSQL makes it.
func (s *keyScope) called(given string, at int, columns []syntax.ColumnRef, label string) (string, error) {
	if given != "" {
		twice := 0
		for _, name := range s.taken {
			if name == given {
				twice++
			}
		}
		if twice > 1 {
			return "", s.src.Fail(at, syntax.StateDuplicateObject, "", "constraint %q for relation %q already exists", given, s.table)
		}
		return given, nil
	}
	base := s.name
	for _, c := range columns {
		base += "_" + c.Name
	}
	for n := 0; ; n++ {
		end := "_" + label
		if n > 0 {
			end += fmt.Sprint(n)
		}
		name := base
		for len(name)+len(end) > syntax.MaxNameBytes {
			name = strings.ToValidUTF8(name[:len(name)-1], "")
		}
		if name += end; !slices.Contains(s.taken, name) && (label == "fkey" || !s.takenInSchema(name)) {
			s.taken = append(s.taken, name)
			return name, nil
		}
	}
}

// takenInSchema reports whether a name is unavailable for a constraint's index, for example because a renamed table still has it.
func (s *keyScope) takenInSchema(name string) bool {
	names, ok := s.c.(interface{ Taken(stored string) bool })
	return ok && !slices.Contains(s.released, name) && names.Taken(strings.TrimSuffix(s.table, s.name)+name)
}

const stateBadReference = "42830"

func (s *keyScope) reference(d *syntax.ReferenceDef) (*sql.Reference, error) {
	columns, err := s.places(d.Columns, "column %q referenced in foreign key constraint does not exist")
	if err != nil {
		return nil, err
	}
	r := &sql.Reference{Columns: columns, To: d.Table, OnDelete: d.OnDelete, OnUpdate: d.OnUpdate, Deferrable: d.Deferrable, Deferred: d.Deferred, Unchecked: d.Unchecked}
	to, key, uniques := s.columns, s.key, s.uniques // of the table that is referred to
	if s.creating && (d.Table == s.table || s.src.Written(d.TableAt, s.name)) {
		r.To = s.table
	} else {
		o, err := s.referred(d)
		if err != nil {
			return nil, err
		}
		r.Table, r.To, r.Schema = o.Stream.Id, o.Name, o.Schema
		if o.Name != s.table {
			to, key, uniques = o.Columns, o.Stream.PrimaryKey, o.Uniques
		}
	}
	if r.Keys, err = referredKeys(s.src, d, to, key, uniques); err != nil {
		return nil, err
	}
	if len(r.Keys) != len(columns) {
		return nil, s.src.Fail(d.At, stateBadReference, "", "number of referencing and referenced columns for foreign key disagree")
	}
	if r.Name, err = s.called(d.Name, d.At, d.Columns, "fkey"); err != nil {
		return nil, err
	}
	for i, c := range columns {
		k := to.Index(r.Keys[i])
		if s.columns[c].Type != to[k].Type {
			return nil, s.src.Fail(d.Columns[i].Pos(), syntax.StateMismatch, "give both the same type", "foreign key constraint %q cannot be implemented: key columns %q and %q are of incompatible types: %s and %s",
				r.Name, s.columns[c].Name, to[k].Name, s.columns[c].TypeName(), to[k].TypeName())
		}
	}
	return r, nil
}

// referred returns the table that a foreign key is about.
func (s *keyScope) referred(d *syntax.ReferenceDef) (*sql.Object, error) {
	o, ok := sql.FindRelation(s.src, s.c, d.TableAt, d.Table)
	switch {
	case !ok:
		return nil, s.src.Fail(d.TableAt, syntax.StateNoRelation, syntax.Suggest(d.Table, s.c.Names()), "relation %q does not exist", d.Table)
	case o.Kind != syntax.ObjectTable:
		return nil, s.src.Fail(d.TableAt, syntax.StateWrongObject, "", "referenced relation %q is not a table: it is %s", d.Table, o.Kind.One())
	case o.Connector != nil:
		return nil, s.src.Unsupported(d.TableAt, "the external system controls which rows it contains", "a foreign key cannot reference table %q, which is filled by a connector", d.Table)
	}
	return o, sql.Allow(s.c, o, access.References, nil)
}

// referredKeys returns the columns that a foreign key refers to, in the order of its own.
func referredKeys(src *syntax.Source, d *syntax.ReferenceDef, to record.Schema, key []string, uniques []sql.Unique) ([]string, error) {
	if d.Keys == nil {
		for _, u := range uniques {
			if u.Primary {
				return sql.ColumnNames(to, u.Columns), nil
			}
		}
		if len(key) == 0 || key[0] == syntax.RowColumn {
			return nil, src.Fail(d.TableAt, syntax.StateNoObject, "name the columns of a UNIQUE constraint", "there is no primary key for referenced table %q", d.Table)
		}
		return key, nil
	}
	var out []string
	for _, k := range d.Keys {
		if to.Index(k.Name) < 0 {
			return nil, src.Fail(k.Pos(), syntax.StateNoColumn, syntax.Suggest(k.Name, syntax.NamesOf(to)), "column %q referenced in foreign key constraint does not exist", k.Name)
		}
		out = append(out, k.Name)
	}
	found := syntax.SameColumns(d.Keys, key)
	for _, u := range uniques {
		found = found || u.Where == nil && syntax.SameColumns(d.Keys, sql.ColumnNames(to, u.Columns))
	}
	if !found {
		return nil, src.Fail(d.TableAt, stateBadReference, "", "there is no unique constraint matching given keys for referenced table %q", d.Table)
	}
	return out, nil
}
