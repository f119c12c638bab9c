package pgcatalog

import (
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/sql/syntax"
)

// Schema is one that somebody has made.
type Schema struct {
	ID        uint64 // from the same numbers as relations
	Name      string
	Comment   string
	Temporary bool // it is that of the session's temporary tables
}

// OID returns the schema's number.
func (s *Schema) OID() int64 { return OID(s.ID) }

// Has tells whether pg_catalog has a relation of a name, which is found before those of users.
func Has(name string) bool { return definitions()["pg_catalog."+name] != nil }

// schema is where the relation is: what is the server's own is with PostgreSQL's own tables, which clients list only when asked to.
func (r *Relation) schema() string {
	switch {
	case r.System:
		return "pg_catalog"
	case r.Schema != nil:
		return r.Schema.Name
	}
	return syntax.PublicSchema
}

// namespace is the number of the relation's schema.
func (r *Relation) namespace() int64 {
	if r.Schema != nil && !r.System {
		return r.Schema.OID()
	}
	return schemaOIDs[r.schema()]
}

// qualified is the relation's name as any session can write it.
func (r *Relation) qualified() string { return quoteIdent(r.schema()) + "." + quoteIdent(r.Name) }

// eachSchema calls visit for all schemas.
func (x *execution) eachSchema(visit func(oid int64, name, comment string)) {
	for _, name := range []string{"pg_catalog", "information_schema", syntax.PublicSchema} {
		visit(schemaOIDs[name], name, "")
	}
	for _, s := range x.src.Schemas() {
		visit(s.OID(), s.Name, s.Comment)
	}
}

func schemaObject(name string) access.Object { return access.Object{Class: access.Schema, Name: name} }

func fillNamespaces(x *execution, add func(row)) {
	x.eachSchema(func(oid int64, name, _ string) {
		on := schemaObject(name)
		add(row{"oid": oid, "nspname": name, "nspowner": x.rights.roleOID(x.rights.policy.Owner(on)), "nspacl": x.rights.acl(on)})
	})
}

func fillSchemata(x *execution, add func(row)) {
	x.eachSchema(func(_ int64, name, _ string) {
		add(row{"catalog_name": x.database, "schema_name": name, "schema_owner": x.rights.roleName(x.rights.policy.Owner(schemaObject(name)))})
	})
}

// schemaNumber returns the number of a schema by its name.
func (x *execution) schemaNumber(name string) (out int64, ok bool) {
	x.eachSchema(func(oid int64, has, _ string) {
		if has == name || name == syntax.TemporarySchema && strings.HasPrefix(has, syntax.TemporarySchema+"_") {
			out, ok = oid, true
		}
	})
	return out, ok
}

// path returns the numbers of the schemas in which a name without one is looked up.
func (x *execution) path() []int64 {
	var out []int64
	for _, s := range x.src.Schemas() {
		if s.Temporary {
			out = append(out, s.OID())
		}
	}
	names := x.src.SearchPath()
	if !slices.Contains(names, "pg_catalog") {
		out = append(out, schemaOIDs["pg_catalog"])
	}
	for _, name := range names {
		if oid, ok := x.schemaNumber(name); ok {
			out = append(out, oid)
		}
	}
	return out
}

// inPath returns the number of the object that a name without a schema means, in one of the tables that have names and schemas.
func (x *execution) inPath(table, nameCol, schemaCol, name string) (int64, bool) {
	def, t := definitions()[table], x.named(table)
	found := t.find(def.column(nameCol), name)
	if len(found) == 0 {
		return 0, false
	}
	for _, schema := range x.path() {
		for _, i := range found {
			if t.rows[i][def.column(schemaCol)] == schema {
				oid, ok := t.rows[i][def.column("oid")].(int64)
				return oid, ok
			}
		}
	}
	return 0, false
}

// visible tells whether a relation is meant by its name without a schema; there is none of the number: nil.
func (x *execution) visible(oid Value) Value {
	return x.visibleIn("pg_catalog.pg_class", "relname", "relnamespace", oid)
}

// visibleIn is visible for the objects of any catalog table.
func (x *execution) visibleIn(table, nameCol, schemaCol string, oid Value) Value {
	def, t := definitions()[table], x.named(table)
	for _, i := range t.find(def.column("oid"), oid) {
		meant, ok := x.inPath(table, nameCol, schemaCol, text(t.rows[i][def.column(nameCol)]))
		return ok && meant == oid
	}
	return nil
}

// relationNamed finds the number of a relation, index or sequence.
func (x *execution) relationNamed(parts []string) (int64, bool) {
	const table = "pg_catalog.pg_class"
	last := parts[len(parts)-1]
	if len(parts) == 1 {
		return x.inPath(table, "relname", "relnamespace", last)
	}
	schema, _ := x.schemaNumber(parts[len(parts)-2])
	def, t := definitions()[table], x.named(table)
	for _, i := range t.find(def.column("relname"), last) {
		if t.rows[i][def.column("relnamespace")] == schema {
			oid, ok := t.rows[i][def.column("oid")].(int64)
			return oid, ok
		}
	}
	return 0, false
}

// relationText is how a relation is written: with its schema where the name alone means another one, or none.
func (x *execution) relationText(oid int64) (string, bool) {
	def, t := definitions()["pg_catalog.pg_class"], x.named("pg_catalog.pg_class")
	found := t.find(def.column("oid"), oid)
	if len(found) == 0 {
		return "", false
	}
	row := t.rows[found[0]]
	name := quoteIdent(text(row[def.column("relname")]))
	if x.visible(oid) != true {
		x.eachSchema(func(schema int64, is, _ string) {
			if row[def.column("relnamespace")] == schema {
				name = quoteIdent(is) + "." + name
			}
		})
	}
	return name, true
}

// addSchemas adds what tells of the session's schemas.
func addSchemas(f map[string]function) {
	f["current_schema"] = function{result: pgtype.NameOID, call: func(x *execution, _ []Value) (Value, error) {
		if path := x.src.SearchPath(); len(path) > 0 {
			return path[0], nil
		}
		return nil, nil
	}}
	f["current_schemas"] = function{result: pgtype.NameArrayOID, args: []uint32{boolOID}, least: 1, most: 1, call: func(x *execution, a []Value) (Value, error) {
		out := []Value{}
		names := x.src.SearchPath()
		if a[0] == true {
			for _, s := range x.src.Schemas() {
				if s.Temporary {
					out = append(out, s.Name)
				}
			}
			if !slices.Contains(names, "pg_catalog") {
				out = append(out, "pg_catalog")
			}
		}
		for _, name := range names {
			out = append(out, name)
		}
		return out, nil
	}}
	f["pg_my_temp_schema"] = function{result: pgtype.OIDOID, call: func(x *execution, _ []Value) (Value, error) {
		for _, s := range x.src.Schemas() {
			if s.Temporary {
				return s.OID(), nil
			}
		}
		return int64(0), nil
	}}
	f["pg_type_is_visible"] = function{result: boolOID, args: []uint32{pgtype.OIDOID}, least: 1, most: 1, call: func(x *execution, a []Value) (Value, error) {
		return x.visibleIn("pg_catalog.pg_type", "typname", "typnamespace", a[0]), nil
	}}
	f["pg_table_is_visible"] = function{result: boolOID, args: []uint32{pgtype.OIDOID}, least: 1, most: 1, call: func(x *execution, a []Value) (Value, error) {
		return x.visible(a[0]), nil
	}}
}
