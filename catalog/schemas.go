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

// schemaIndex returns the index of a schema, or -1. The schema public is not stored.
func schemaIndex(st *internalv1.ClusterState, name string) int {
	return slices.IndexFunc(st.Schemas, func(s *internalv1.SchemaDef) bool { return s.Name == name })
}

func noSchema(name string) error {
	return fault.SQL(fault.NotFound, sqlNoSchema, "schema %q does not exist", OneLine(name))
}

// checkNewSchema checks that a schema name is valid and free.
func checkNewSchema(st *internalv1.ClusterState, name string) error {
	if err := checkNameLength(name, MaxName); err != nil {
		return err
	}
	if strings.Contains(name, ".") {
		return fault.SQL(fault.Invalid, sqlInvalidName, "schema name %q contains a dot", OneLine(name))
	}
	if schemaIndex(st, name) >= 0 || name == access.Public.Name {
		return fault.SQL(fault.Exists, sqlDuplicateSchema, "schema %q already exists", name)
	}
	return nil
}

func createSchema(w *workingState, cmd header, res *internalv1.CommandResult, c *internalv1.CreateSchema) error {
	if c.Def == nil {
		return fault.New(fault.Invalid, "the schema has no definition")
	}
	name := c.Def.Name
	if err := checkNewSchema(w.st, name); err != nil {
		if fault.KindOf(err) == fault.Exists && c.IfNotExists {
			res.Notice = "schema " + quote(name) + " already exists, skipping"
			return nil
		}
		return err
	}
	if len(w.st.Schemas) >= maxSchemaDefs {
		return fault.New(fault.Exhausted, "the limit of %d schemas has been reached; drop some first", maxSchemaDefs)
	}
	def := proto.CloneOf(c.Def)
	def.Id = w.ids.take()
	w.st.Schemas = append(slices.Clip(w.st.Schemas), def)
	res.ObjectId, w.changed = def.Id, true
	w.privileges.own(cmd.By, access.Schema, name)
	return nil
}

// objectsInSchema lists the objects in a schema.
func objectsInSchema(st *internalv1.ClusterState, schema string) (out []object) {
	for _, o := range objects(st) {
		if !o.hidden() && strings.HasPrefix(o.name, schema+".") {
			out = append(out, o)
		}
	}
	return out
}

func dropSchema(w *workingState, cmd header, res *internalv1.CommandResult, d *internalv1.DropSchema) error {
	var inside []string
	var notices []string
	for _, name := range d.Names {
		if schemaIndex(w.st, name) < 0 {
			if !d.IfExists {
				return noSchema(name)
			}
			notices = append(notices, "schema "+quote(OneLine(name))+" does not exist, skipping")
			continue
		}
		for _, o := range objectsInSchema(w.st, name) {
			if !d.Cascade {
				return fault.SQL(fault.Conflict, sqlDependents, "cannot drop schema %q because %s %q is in it; drop that first, or use CASCADE", name, kindWord(o.kind), o.name).
					WithReason(ReasonDependents)
			}
			inside = append(inside, o.name)
		}
	}
	if len(inside) > 0 {
		if err := dropObjects(w, cmd, res, &internalv1.DropObjects{Names: inside, Cascade: true}); err != nil {
			return err
		}
	}
	before := len(w.st.Schemas)
	w.st.Schemas = slices.DeleteFunc(slices.Clone(w.st.Schemas), func(s *internalv1.SchemaDef) bool { return slices.Contains(d.Names, s.Name) })
	w.privileges.disown(access.Schema, d.Names...)
	w.changed = w.changed || len(w.st.Schemas) < before
	setNotices(res, notices)
	return nil
}

// renameSchema renames a schema and all objects in it.
func renameSchema(w *workingState, cmd header, res *internalv1.CommandResult, name, to string) error {
	at := schemaIndex(w.st, name)
	if at < 0 {
		return noSchema(name)
	}
	if err := checkNewSchema(w.st, to); err != nil {
		return err
	}
	def := proto.CloneOf(w.st.Schemas[at])
	def.Name = to
	w.st.Schemas = append(slices.Clip(w.st.Schemas), def) // both schemas must exist while the objects move
	for _, o := range objectsInSchema(w.st, name) {
		if err := renameObject(w, cmd, res, &internalv1.RenameObject{Name: o.name, To: to + strings.TrimPrefix(o.name, name)}); err != nil {
			return err
		}
	}
	w.st.Schemas[at] = def
	w.st.Schemas = w.st.Schemas[:len(w.st.Schemas)-1]
	w.privileges.renameOwned(access.Schema, name, to)
	res.ObjectId, w.changed = def.Id, true
	return nil
}

// schemaPrefix returns the "schema." prefix of a stored name, or "" for an object in public.
func schemaPrefix(st *internalv1.ClusterState, name string) string {
	if schema, _, ok := strings.Cut(name, "."); ok && (schemaIndex(st, schema) >= 0 || strings.HasPrefix(schema, "pg_temp_")) {
		return schema + "."
	}
	return ""
}

// moveIndexes moves a relation's indexes to its new schema.
func moveIndexes(w *workingState, o object, from, to string) error {
	was, is := schemaPrefix(w.st, from), schemaPrefix(w.st, to)
	if was == is {
		return nil
	}
	if at := streamIndex(w.st, o.log); at >= 0 && w.st.Streams[at].KeyName != "" && relationNamed(w.st, is+w.st.Streams[at].KeyName) {
		return fault.SQL(fault.Exists, sqlDuplicate, "relation %q already exists", is+w.st.Streams[at].KeyName)
	}
	for i, v := range w.st.Views {
		if v.Id != o.id && v.Replaces != o.id || len(v.Indexes) == 0 {
			continue
		}
		def := w.editView(i)
		for _, ix := range def.Indexes {
			name := is + strings.TrimPrefix(ix.Name, was)
			if _, taken := objectNamed(objects(w.st), name); taken || indexNamed(w.st, name) != nil {
				return fault.SQL(fault.Exists, sqlDuplicate, "relation %q already exists", name)
			}
			ix.Name = name
		}
	}
	return nil
}
