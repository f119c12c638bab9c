package catalog

import (
	"cmp"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// objectToAlter returns the object that an ALTER names. Its ID is 0 if it does not exist and IF EXISTS applies.
func objectToAlter(st *internalv1.ClusterState, res *internalv1.CommandResult, name string, kind internalv1.ObjectKind, ifExists bool) (object, error) {
	o, ok, _ := findObject(st, name)
	switch {
	case !ok && ifExists:
		res.Notice = "relation " + quote(OneLine(name)) + " does not exist, skipping"
		return o, nil
	case !ok:
		return o, fault.SQL(fault.NotFound, sqlUndefined, "%s %q does not exist", kindWord(kind), OneLine(name))
	case kind != o.kind && kind != internalv1.ObjectKind_OBJECT_KIND_UNSPECIFIED:
		return o, fault.SQL(fault.Invalid, sqlWrongObjectType, "%q is %s, not %s", name, aKind(o.kind), aKind(kind))
	case Pending(st, o.id) != nil:
		return o, beingReplaced(o, "change it")
	}
	return o, nil
}

// renameObject renames an object. Its ID does not change, so dependent objects keep working.
func renameObject(w *workingState, cmd header, res *internalv1.CommandResult, c *internalv1.RenameObject) error {
	switch c.Kind {
	case kindSchema:
		return renameSchema(w, cmd, res, c.Name, c.To)
	case internalv1.ObjectKind_OBJECT_KIND_INDEX:
		return renameIndex(w, res, c)
	}
	o, err := objectToAlter(w.st, res, c.Name, c.Kind, c.IfExists)
	if err != nil || o.id == 0 {
		return err
	}
	if err := checkName(w.st, o.kind, c.To); err != nil {
		return err
	}
	if c.To != c.Name {
		displaceBuiltInAlert(w, cmd, res, c.To)
	}
	if other, taken := objectNamed(objects(w.st), c.To); taken {
		return fault.SQL(fault.Exists, sqlDuplicate, "%s %q already exists", kindWord(other.kind), c.To)
	}
	if indexNamed(w.st, c.To) != nil || keyNamed(w.st, c.To) {
		return fault.SQL(fault.Exists, sqlDuplicate, "index %q already exists", c.To)
	}
	releaseName(w, o)
	claimName(w, cmd, c.To, cmp.Or(o.log, o.id))
	columns := columnsOf(w.st, o)
	pinReferences(w, o, columns, columns)
	w.privileges.renameOwned(access.Relation, c.Name, c.To)
	renamePanelInputs(w, c.Name, c.To)
	if err := moveIndexes(w, o, c.Name, c.To); err != nil {
		return err
	}
	if at := viewIndex(w.st, o.id); at >= 0 {
		w.editView(at).Name = c.To
	}
	if at := plainViewIndex(w.st, o.id); at >= 0 {
		w.editPlainView(at).Name = c.To
	}
	if at := sinkIndex(w.st, o.id); at >= 0 {
		w.editSink(at).Name = c.To
	}
	if err := cmp.Or(renameSequence(w, cmd, o.id, c.To), renameType(w, cmd, o.id, c.To), renameFunction(w, cmd, o.id, c.To)); err != nil {
		return err
	}
	if o.kind == kindQueue {
		editQueue(w, o.id).Name = c.To
	}
	if o.kind == kindAlert {
		renameSilences(w, c.Name, c.To)
	}
	for i, s := range w.st.Streams { // a table's log has the table's name
		if s.Stream.Id == o.id || o.log != 0 && s.Stream.Id == o.log {
			def := editStream(s)
			def.Stream.Name = c.To
			noteRename(cmd, def, c.Name)
			if def.KeyName == "" && len(def.Stream.PrimaryKey) > 0 {
				def.KeyName = c.KeyName
			}
			setStream(w, i, def)
		}
	}
	if at := changelogIndex(w.st, o.id); at >= 0 && cmd.has(formerNames) {
		def := editStream(w.st.Streams[at])
		noteRename(cmd, def, c.Name)
		setStream(w, at, def)
	}
	res.ObjectId, w.changed = o.id, true
	return nil
}

// maxFormerNames bounds StreamDef.FormerNames.
const maxFormerNames = 8

// noteRename records that a log has lost a name. Kafka clients number their batches and commit their offsets by name.
func noteRename(cmd header, def *internalv1.StreamDef, from string) {
	if cmd.has(formerNames) {
		names := append(without(def.FormerNames, from), from)
		def.Renames, def.FormerNames = def.Renames+1, names[max(0, len(names)-maxFormerNames):]
	}
}

// columnsOf returns an object's columns, or nil if it has none.
func columnsOf(st *internalv1.ClusterState, o object) []*millracev1.Column {
	if at := viewIndex(st, o.id); at >= 0 {
		return st.Views[at].Columns
	}
	if at := plainViewIndex(st, o.id); at >= 0 {
		return st.PlainViews[at].Columns
	}
	for _, s := range st.Streams {
		if s.Stream.Id == o.id {
			return s.Stream.Columns
		}
	}
	return nil
}
