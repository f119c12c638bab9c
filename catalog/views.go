package catalog

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

const sqlInUse = "55006"

// ReasonBeingReplaced means that a view cannot be used because it is being replaced, or has just been replaced.
const ReasonBeingReplaced = "BEING_REPLACED"

// view returns the index of the view with an ID, or -1.
func (a *application) view(id uint64) int {
	return indexByID(a.st.Views, id, (*internalv1.ViewDef).GetId)
}

// editView replaces the view at an index with a copy that the caller may modify.
func (a *application) editView(at int) *internalv1.ViewDef {
	a.changed = true
	def := proto.CloneOf(a.st.Views[at])
	a.st.Views = slices.Clone(a.st.Views)
	a.st.Views[at] = def
	return def
}

// keptIndexes returns the indexes of a view whose columns also exist in its replacement.
func keptIndexes(old, def *internalv1.ViewDef) []*internalv1.IndexDef {
	var out []*internalv1.IndexDef
	for _, ix := range old.Indexes {
		if !slices.ContainsFunc(ix.Columns, func(name string) bool { return !hasColumn(def, name) }) {
			out = append(out, ix)
		}
	}
	return out
}

func hasColumn(v *internalv1.ViewDef, name string) bool {
	for _, c := range v.Columns {
		if c.Name == name {
			return true
		}
	}
	return false
}

// maxIndexes bounds the indexes of one view or table.
const maxIndexes = 16

// indexNamed returns the view or table that has the named index, or nil.
func (a *application) indexNamed(name string) *internalv1.ViewDef {
	for _, v := range a.st.Views {
		if v.ReplacedBy == 0 && slices.ContainsFunc(v.Indexes, func(ix *internalv1.IndexDef) bool { return ix.Name == name }) {
			return v
		}
	}
	return nil
}

func (a *application) createIndex(c *internalv1.CreateIndex) error {
	if c.Def == nil || len(c.Def.Columns) == 0 {
		return fault.New(fault.Invalid, "the index has no definition")
	}
	name := c.Def.Name
	if err := a.checkName(kindView, name); err != nil {
		return err
	}
	at := a.view(c.Object)
	if at < 0 || a.st.Views[at].Name != c.On || a.st.Views[at].ReplacedBy != 0 {
		return fault.SQL(fault.NotFound, sqlUndefined, "%q was dropped or replaced concurrently; run the statement again", OneLine(c.On))
	}
	o, taken, _ := findObject(a.st, name)
	if v := a.indexNamed(name); v != nil || taken || a.keyNamed(name) {
		if !taken && c.IfNotExists {
			a.res.Notice = "relation " + quote(name) + " already exists, skipping"
			return nil
		}
		kind := "index"
		if taken {
			kind = kindWord(o.kind)
		}
		return fault.SQL(fault.Exists, sqlDuplicate, "%s %q already exists", kind, name)
	}
	if len(a.st.Views[at].Indexes) >= maxIndexes {
		return fault.New(fault.Exhausted, "%q has %d indexes, which is the limit", c.On, maxIndexes)
	}
	for _, col := range c.Def.Columns {
		if !hasColumn(a.st.Views[at], col) {
			return fault.SQL(fault.NotFound, "42703", "%q has no column %q", c.On, OneLine(col))
		}
	}
	ix := proto.CloneOf(c.Def)
	ix.Id = a.st.NextObjectId
	a.st.NextObjectId++
	a.res.ObjectId = ix.Id
	for i, v := range a.st.Views { // a pending replacement gets the index too
		if i == at || v.Replaces == c.Object && len(keptIndexes(&internalv1.ViewDef{Indexes: []*internalv1.IndexDef{ix}}, v)) > 0 {
			def := a.editView(i)
			def.Indexes = append(def.Indexes, ix)
		}
	}
	return nil
}

func (a *application) dropIndex(c *internalv1.DropIndex) error {
	if done, err := a.dropUniqueIndex(c.Name); done {
		return err
	}
	found := false
	for i, v := range a.st.Views {
		if slices.ContainsFunc(v.Indexes, func(ix *internalv1.IndexDef) bool { return ix.Name == c.Name }) {
			found = true
			def := a.editView(i)
			def.Indexes = slices.DeleteFunc(def.Indexes, func(ix *internalv1.IndexDef) bool { return ix.Name == c.Name })
		}
	}
	if !found && !c.IfExists {
		return fault.SQL(fault.NotFound, "42704", "index %q does not exist", OneLine(c.Name))
	}
	if !found {
		a.res.Notice = "index " + quote(OneLine(c.Name)) + " does not exist, skipping"
	}
	return nil
}
