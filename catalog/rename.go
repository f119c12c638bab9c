package catalog

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// toAlter returns the object that an ALTER names. Its ID is 0 if it does not exist and IF EXISTS applies.
func (a *application) toAlter(name string, kind internalv1.ObjectKind, ifExists bool) (object, error) {
	objs := objects(a.st)
	o, ok := objectNamed(objs, name)
	switch {
	case !ok && ifExists:
		a.res.Notice = "relation " + quote(OneLine(name)) + " does not exist, skipping"
		return o, nil
	case !ok:
		return o, fault.SQL(fault.NotFound, sqlUndefined, "%s %q does not exist", kindWord(kind), OneLine(name))
	case kind != o.kind && kind != internalv1.ObjectKind_OBJECT_KIND_UNSPECIFIED:
		return o, fault.SQL(fault.Invalid, sqlWrongObjectType, "%q is %s, not %s", name, aKind(o.kind), aKind(kind))
	case slices.ContainsFunc(objs, func(other object) bool { return other.replaces == o.id }):
		return o, beingReplaced(o, "change it")
	}
	return o, nil
}

// renameObject renames an object. Its ID does not change, so dependent objects keep working.
func (a *application) renameObject(c *internalv1.RenameObject) error {
	switch c.Kind {
	case kindSchema:
		return a.renameSchema(c.Name, c.To)
	case internalv1.ObjectKind_OBJECT_KIND_INDEX:
		return a.renameIndex(c)
	}
	o, err := a.toAlter(c.Name, c.Kind, c.IfExists)
	if err != nil || o.id == 0 {
		return err
	}
	if err := a.checkName(o.kind, c.To); err != nil {
		return err
	}
	if c.To != c.Name {
		a.displaceBuiltInAlert(c.To)
	}
	if other, taken := objectNamed(objects(a.st), c.To); taken {
		return fault.SQL(fault.Exists, sqlDuplicate, "%s %q already exists", kindWord(other.kind), c.To)
	}
	if a.indexNamed(c.To) != nil || a.keyNamed(c.To) {
		return fault.SQL(fault.Exists, sqlDuplicate, "index %q already exists", c.To)
	}
	a.releaseName(o)
	a.claimName(c.To, cmp.Or(o.log, o.id))
	columns := a.columnsOf(o)
	a.pinReferences(o, columns, columns)
	a.renameOwned(access.Relation, c.Name, c.To)
	a.renamePanelInputs(c.Name, c.To)
	if err := a.moveIndexes(o, c.Name, c.To); err != nil {
		return err
	}
	if at := a.view(o.id); at >= 0 {
		a.editView(at).Name = c.To
	}
	if at := a.plainView(o.id); at >= 0 {
		a.editPlainView(at).Name = c.To
	}
	if at := a.sink(o.id); at >= 0 {
		a.editSink(at).Name = c.To
	}
	if err := cmp.Or(a.renameSequence(o.id, c.To), a.renameType(o.id, c.To), a.renameFunction(o.id, c.To)); err != nil {
		return err
	}
	if o.kind == kindQueue {
		a.editQueue(o.id).Name = c.To
	}
	if o.kind == kindAlert {
		a.renameSilences(c.Name, c.To)
	}
	for i, s := range a.st.Streams { // a table's log has the table's name
		if s.Stream.Id == o.id || o.log != 0 && s.Stream.Id == o.log {
			def := editStream(s)
			def.Stream.Name = c.To
			a.noteRename(def, c.Name)
			if def.KeyName == "" && len(def.Stream.PrimaryKey) > 0 {
				def.KeyName = c.KeyName
			}
			a.setStream(i, def)
		}
	}
	if at := a.changesOf(o.id); at >= 0 && a.cmd.Version > release03 {
		def := editStream(a.st.Streams[at])
		a.noteRename(def, c.Name)
		a.setStream(at, def)
	}
	a.res.ObjectId, a.changed = o.id, true
	return nil
}

// maxFormerNames bounds StreamDef.FormerNames.
const maxFormerNames = 8

// noteRename records that a log has lost a name. Kafka clients number their batches and commit their offsets by name.
func (a *application) noteRename(def *internalv1.StreamDef, from string) {
	if a.cmd.Version > release03 {
		names := append(without(def.FormerNames, from), from)
		def.Renames, def.FormerNames = def.Renames+1, names[max(0, len(names)-maxFormerNames):]
	}
}

// columnsOf returns an object's columns, or nil if it has none.
func (a *application) columnsOf(o object) []*millracev1.Column {
	if at := a.view(o.id); at >= 0 {
		return a.st.Views[at].Columns
	}
	if at := a.plainView(o.id); at >= 0 {
		return a.st.PlainViews[at].Columns
	}
	for _, s := range a.st.Streams {
		if s.Stream.Id == o.id {
			return s.Stream.Columns
		}
	}
	return nil
}
