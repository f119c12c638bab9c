package catalog

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// An object in a schema is stored under the name schema.object. Creating a schema therefore moves nothing, and existing objects with that prefix belong
// to it.

const (
	sqlNoSchema        = "3F000"
	sqlDuplicateSchema = "42P06"

	maxSchemaDefs = 1000
)

const kindSchema = internalv1.ObjectKind_OBJECT_KIND_SCHEMA

// schema returns the index of a schema, or -1. The schema public is not stored.
func (a *application) schema(name string) int {
	return slices.IndexFunc(a.st.Schemas, func(s *internalv1.SchemaDef) bool { return s.Name == name })
}

func (a *application) editSchema(at int) *internalv1.SchemaDef {
	a.st.Schemas = slices.Clone(a.st.Schemas)
	a.st.Schemas[at] = proto.CloneOf(a.st.Schemas[at])
	a.changed = true
	return a.st.Schemas[at]
}

func noSchema(name string) error {
	return fault.SQL(fault.NotFound, sqlNoSchema, "schema %q does not exist", OneLine(name))
}

// newSchema checks that a schema name is valid and free.
func (a *application) newSchema(name string) error {
	if err := checkNameLength(name, MaxName); err != nil {
		return err
	}
	if strings.Contains(name, ".") {
		return fault.SQL(fault.Invalid, sqlInvalidName, "schema name %q contains a dot", OneLine(name))
	}
	if a.schema(name) >= 0 || name == access.Public.Name {
		return fault.SQL(fault.Exists, sqlDuplicateSchema, "schema %q already exists", name)
	}
	return nil
}

func (a *application) createSchema(c *internalv1.CreateSchema) error {
	if c.Def == nil {
		return fault.New(fault.Invalid, "the schema has no definition")
	}
	name := c.Def.Name
	if err := a.newSchema(name); err != nil {
		if fault.KindOf(err) == fault.Exists && c.IfNotExists {
			a.res.Notice = "schema " + quote(name) + " already exists, skipping"
			return nil
		}
		return err
	}
	if len(a.st.Schemas) >= maxSchemaDefs {
		return fault.New(fault.Exhausted, "the limit of %d schemas has been reached; drop some first", maxSchemaDefs)
	}
	def := proto.CloneOf(c.Def)
	def.Id = a.st.NextObjectId
	a.st.NextObjectId++
	a.st.Schemas = append(slices.Clip(a.st.Schemas), def)
	a.res.ObjectId, a.changed = def.Id, true
	a.own(access.Schema, name)
	return nil
}

// within lists the objects in a schema.
func (a *application) within(schema string) (out []object) {
	for _, o := range objects(a.st) {
		if !o.hidden() && strings.HasPrefix(o.name, schema+".") {
			out = append(out, o)
		}
	}
	return out
}

func (a *application) dropSchema(d *internalv1.DropSchema) error {
	var inside []string
	var notices []string
	for _, name := range d.Names {
		if a.schema(name) < 0 {
			if !d.IfExists {
				return noSchema(name)
			}
			notices = append(notices, "schema "+quote(OneLine(name))+" does not exist, skipping")
			continue
		}
		for _, o := range a.within(name) {
			if !d.Cascade {
				return fault.SQL(fault.Conflict, sqlDependents, "cannot drop schema %q because %s %q is in it; drop that first, or use CASCADE", name, kindWord(o.kind), o.name).
					WithReason(ReasonDependents)
			}
			inside = append(inside, o.name)
		}
	}
	if len(inside) > 0 {
		if err := a.dropObjects(&internalv1.DropObjects{Names: inside, Cascade: true}); err != nil {
			return err
		}
	}
	before := len(a.st.Schemas)
	a.st.Schemas = slices.DeleteFunc(slices.Clone(a.st.Schemas), func(s *internalv1.SchemaDef) bool { return slices.Contains(d.Names, s.Name) })
	a.disown(access.Schema, d.Names...)
	a.changed = a.changed || len(a.st.Schemas) < before
	a.setNotices(notices)
	return nil
}

// renameSchema renames a schema and all objects in it.
func (a *application) renameSchema(name, to string) error {
	at := a.schema(name)
	if at < 0 {
		return noSchema(name)
	}
	if err := a.newSchema(to); err != nil {
		return err
	}
	def := proto.CloneOf(a.st.Schemas[at])
	def.Name = to
	a.st.Schemas = append(slices.Clip(a.st.Schemas), def) // both schemas must exist while the objects move
	for _, o := range a.within(name) {
		if err := a.renameObject(&internalv1.RenameObject{Name: o.name, To: to + strings.TrimPrefix(o.name, name)}); err != nil {
			return err
		}
	}
	a.st.Schemas[at] = def
	a.st.Schemas = a.st.Schemas[:len(a.st.Schemas)-1]
	a.renameOwned(access.Schema, name, to)
	a.res.ObjectId, a.changed = def.Id, true
	return nil
}

// schemaPrefix returns the "schema." prefix of a stored name, or "" for an object in public.
func (a *application) schemaPrefix(name string) string {
	if schema, _, ok := strings.Cut(name, "."); ok && (a.schema(schema) >= 0 || strings.HasPrefix(schema, "pg_temp_")) {
		return schema + "."
	}
	return ""
}

// moveIndexes moves a relation's indexes to its new schema.
func (a *application) moveIndexes(o object, from, to string) error {
	was, is := a.schemaPrefix(from), a.schemaPrefix(to)
	if was == is {
		return nil
	}
	if at := a.stream(o.log); at >= 0 && a.st.Streams[at].KeyName != "" && a.relationNamed(is+a.st.Streams[at].KeyName) {
		return fault.SQL(fault.Exists, sqlDuplicate, "relation %q already exists", is+a.st.Streams[at].KeyName)
	}
	for i, v := range a.st.Views {
		if v.Id != o.id && v.Replaces != o.id || len(v.Indexes) == 0 {
			continue
		}
		def := a.editView(i)
		for _, ix := range def.Indexes {
			name := is + strings.TrimPrefix(ix.Name, was)
			if _, taken := objectNamed(objects(a.st), name); taken || a.indexNamed(name) != nil {
				return fault.SQL(fault.Exists, sqlDuplicate, "relation %q already exists", name)
			}
			ix.Name = name
		}
	}
	return nil
}
