package catalog

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// maxIndexes bounds the indexes of one view or table.
const maxIndexes = 16

// indexNamed returns the view or table that has the named index, or nil.
func indexNamed(st *internalv1.ClusterState, name string) *internalv1.ViewDef {
	for _, v := range st.Views {
		if v.ReplacedBy == 0 && slices.ContainsFunc(v.Indexes, func(ix *internalv1.IndexDef) bool { return ix.Name == name }) {
			return v
		}
	}
	return nil
}

func createIndex(w *workingState, res *internalv1.CommandResult, c *internalv1.CreateIndex) error {
	if c.Def == nil || len(c.Def.Columns) == 0 {
		return fault.New(fault.Invalid, "the index has no definition")
	}
	name := c.Def.Name
	if err := checkName(w.st, kindView, name); err != nil {
		return err
	}
	at := viewIndex(w.st, c.Object)
	if at < 0 || w.st.Views[at].Name != c.On || w.st.Views[at].ReplacedBy != 0 {
		return fault.SQL(fault.NotFound, sqlUndefined, "%q was dropped or replaced concurrently; run the statement again", OneLine(c.On))
	}
	o, taken, _ := findObject(w.st, name)
	if v := indexNamed(w.st, name); v != nil || taken || keyNamed(w.st, name) {
		if !taken && c.IfNotExists {
			res.Notice = "relation " + quote(name) + " already exists, skipping"
			return nil
		}
		kind := "index"
		if taken {
			kind = kindWord(o.kind)
		}
		return fault.SQL(fault.Exists, sqlDuplicate, "%s %q already exists", kind, name)
	}
	if len(w.st.Views[at].Indexes) >= maxIndexes {
		return fault.New(fault.Exhausted, "%q has %d indexes, which is the limit", c.On, maxIndexes)
	}
	for _, col := range c.Def.Columns {
		if !hasColumn(w.st.Views[at], col) {
			return fault.SQL(fault.NotFound, "42703", "%q has no column %q", c.On, OneLine(col))
		}
	}
	ix := proto.CloneOf(c.Def)
	ix.Id = w.ids.take()
	res.ObjectId = ix.Id
	for i, v := range w.st.Views { // a pending replacement gets the index too
		if i == at || v.Replaces == c.Object && len(keptIndexes(&internalv1.ViewDef{Indexes: []*internalv1.IndexDef{ix}}, v)) > 0 {
			def := w.editView(i)
			def.Indexes = append(def.Indexes, ix)
		}
	}
	return nil
}

func dropIndex(w *workingState, res *internalv1.CommandResult, c *internalv1.DropIndex) error {
	if done, err := dropUniqueIndex(w, c.Name); done {
		return err
	}
	found := false
	for i, v := range w.st.Views {
		if slices.ContainsFunc(v.Indexes, func(ix *internalv1.IndexDef) bool { return ix.Name == c.Name }) {
			found = true
			def := w.editView(i)
			def.Indexes = slices.DeleteFunc(def.Indexes, func(ix *internalv1.IndexDef) bool { return ix.Name == c.Name })
		}
	}
	if !found && !c.IfExists {
		return fault.SQL(fault.NotFound, "42704", "index %q does not exist", OneLine(c.Name))
	}
	if !found {
		res.Notice = "index " + quote(OneLine(c.Name)) + " does not exist, skipping"
	}
	return nil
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

// IndexByID returns an index and the visible view that has it, or nil.
func IndexByID(st *internalv1.ClusterState, id uint64) (*internalv1.ViewDef, *internalv1.IndexDef) {
	for _, v := range st.Views {
		if at := slices.IndexFunc(v.Indexes, func(ix *internalv1.IndexDef) bool { return ix.Id == id }); at >= 0 && v.Replaces == 0 && v.ReplacedBy == 0 {
			return v, v.Indexes[at]
		}
	}
	return nil, nil
}
