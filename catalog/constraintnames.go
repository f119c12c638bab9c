package catalog

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
)

// A constraint with an index has the name of that index, so it shares the namespace of relations. A primary key has no index, but an explicit name for
// it is in that namespace too.

// addedKey returns the primary key that was added to a table after its creation, or nil.
func addedKey(def *internalv1.StreamDef) *internalv1.UniqueDef {
	if i := slices.IndexFunc(def.Uniques, func(u *internalv1.UniqueDef) bool { return u.Primary }); i >= 0 {
		return def.Uniques[i]
	}
	return nil
}

// keyNamed reports whether a primary key has the given schema-qualified name.
func keyNamed(st *internalv1.ClusterState, name string) bool {
	return slices.ContainsFunc(st.Streams, func(s *internalv1.StreamDef) bool {
		return s.KeyName != "" && schemaPrefix(st, s.Stream.Name)+s.KeyName == name
	})
}

// relationNamed reports whether a relation, an index or a primary key has the name.
func relationNamed(st *internalv1.ClusterState, name string) bool {
	_, taken, _ := findObject(st, name)
	return taken || indexNamed(st, name) != nil || keyNamed(st, name)
}

// renameConstraint renames a constraint and its index. at is the index of the table's log. An empty from stands for the original primary key.
func renameConstraint(w *workingState, at int, from, to string) error {
	def := editStream(w.st.Streams[at])
	if !hasConstraint(def, from) && !slices.ContainsFunc(def.Uniques, func(u *internalv1.UniqueDef) bool { return u.Name == from }) {
		return fault.SQL(fault.NotFound, sqlNoObject, "constraint %q for table %q does not exist", OneLine(from), def.Stream.Name)
	}
	if err := checkNameLength(to, MaxName); err != nil {
		return err
	}
	if err := constraintExists(def, to); err != nil {
		return err
	}
	prefix := schemaPrefix(w.st, def.Stream.Name)
	unique := slices.IndexFunc(def.Uniques, func(u *internalv1.UniqueDef) bool { return u.Name == from })
	if (from == "" || unique >= 0) && relationNamed(w.st, prefix+to) {
		return fault.SQL(fault.Exists, sqlDuplicate, "relation %q already exists", OneLine(to))
	}
	if text, ok := def.ConstraintComments[from]; ok && from != "" {
		delete(def.ConstraintComments, from)
		def.ConstraintComments[to] = text
	}
	switch {
	case from == "":
		def.KeyName = to
	case unique >= 0:
		u := proto.CloneOf(def.Uniques[unique])
		u.Name, def.Uniques[unique] = to, u
		nameIndex(w, u.Index, prefix+to)
	default:
		for i, r := range def.References {
			if r.Name == from {
				def.References[i] = proto.CloneOf(r)
				def.References[i].Name = to
			}
		}
		renameCheck(def.Stream, from, to)
	}
	setStream(w, at, def)
	return nil
}

// renameCheck renames a CHECK constraint in the current schema. Earlier schemas stay unchanged.
func renameCheck(s *streamv1.Stream, from, to string) {
	lists := [][]*millracev1.Check{s.Checks}
	if int(s.Schema) < len(s.Schemas) {
		lists = append(lists, s.Schemas[s.Schema].Checks)
	}
	for _, checks := range lists {
		for _, c := range checks {
			if c.Name == from {
				c.Name = to
			}
		}
	}
}

// nameIndex renames an index in every version of its table's rows.
func nameIndex(w *workingState, id uint64, name string) {
	for i, v := range w.st.Views {
		at := slices.IndexFunc(v.Indexes, func(ix *internalv1.IndexDef) bool { return ix.Id == id })
		if at >= 0 {
			w.editView(i).Indexes[at].Name = name
		}
	}
}

// renameIndex implements ALTER INDEX ... RENAME TO, which also renames the index's constraint.
func renameIndex(w *workingState, res *internalv1.CommandResult, c *internalv1.RenameObject) error {
	v := indexNamed(w.st, c.Name)
	switch {
	case v == nil && c.IfExists:
		res.Notice = "relation " + quote(OneLine(c.Name)) + " does not exist, skipping"
		return nil
	case v == nil:
		return fault.SQL(fault.NotFound, sqlUndefined, "relation %q does not exist", OneLine(c.Name))
	}
	if s, u := constraintOfIndex(w.st, c.Name); u != nil {
		return renameConstraint(w, streamIndex(w.st, s.Stream.Id), u.Name, c.To[len(schemaPrefix(w.st, c.To)):])
	}
	if err := checkName(w.st, kindView, c.To); err != nil {
		return err
	}
	if relationNamed(w.st, c.To) {
		return fault.SQL(fault.Exists, sqlDuplicate, "relation %q already exists", c.To)
	}
	at := slices.IndexFunc(v.Indexes, func(ix *internalv1.IndexDef) bool { return ix.Name == c.Name })
	nameIndex(w, v.Indexes[at].Id, c.To)
	return nil
}
