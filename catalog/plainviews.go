package catalog

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// A plain view is a named query. It has no state, and each statement that reads it expands its text.

// plainViewIndex returns the index of the plain view with an ID, or -1.
func plainViewIndex(st *internalv1.ClusterState, id uint64) int {
	return indexByID(st.PlainViews, id, (*internalv1.PlainViewDef).GetId)
}

func createPlainView(w *workingState, cmd header, res *internalv1.CommandResult, c *internalv1.CreatePlainView) error {
	if c.Def == nil {
		return fault.New(fault.Invalid, "the view has no definition")
	}
	displaceBuiltInAlert(w, cmd, res, c.Def.Name)
	if old, ok, _ := findObject(w.st, c.Def.Name); ok && c.Replace {
		return replacePlainView(w, cmd, res, c.Def, old)
	}
	id, done, err := newObject(w, cmd, res, kindPlainView, c.Def.Name, proto.Size(c.Def), false)
	if done {
		return err
	}
	withholdDefaults(w.st, w.privileges, cmd, c.Def.Name, depgraph.InputsOf(c.Def)...)
	if err := checkReads(w.st, kindPlainView, c.Def.Name, c.Def.Temporary, depgraph.InputsOf(c.Def)); err != nil {
		return err
	}
	def := proto.CloneOf(c.Def)
	def.Id = id
	w.st.PlainViews = append(slices.Clip(w.st.PlainViews), def)
	return nil
}

// replacePlainView replaces a plain view's query. As in PostgreSQL, it may only append columns, because other views may use the existing ones.
func replacePlainView(w *workingState, cmd header, res *internalv1.CommandResult, c *internalv1.PlainViewDef, old object) error {
	switch {
	case old.kind != kindPlainView:
		return fault.SQL(fault.Invalid, sqlWrongObjectType, "%q is %s, not a view", c.Name, aKind(old.kind))
	case proto.Size(c) > maxDefinition:
		return fault.New(fault.TooLarge, "the definition of %q has %d bytes, but the limit is %d", c.Name, proto.Size(c), maxDefinition)
	case reaches(depgraph.Of(w.st), depgraph.InputsOf(c), old.id):
		return fault.SQL(fault.Invalid, "42P17", "view %q cannot read itself", c.Name)
	}
	if err := checkReads(w.st, kindPlainView, c.Name, c.Temporary, depgraph.InputsOf(c)); err != nil {
		return err
	}
	at := plainViewIndex(w.st, old.id)
	was := w.st.PlainViews[at].Columns
	if err := checkAppendsColumns(c.Name, was, c.Columns, "drop the view first"); err != nil && !cmd.InDeployment {
		return err
	}
	def := proto.CloneOf(c)
	def.Id = old.id
	if before := w.st.PlainViews[at]; afterKeywords(before.Sql) != afterKeywords(c.Sql) || len(before.Reads) > 0 && !slices.Equal(depgraph.InputsOf(before), depgraph.InputsOf(c)) {
		setUsedName(w, c.Name, old.id, cmd.Tick)
	}
	w.st.PlainViews = slices.Clone(w.st.PlainViews)
	w.st.PlainViews[at] = def
	if len(c.Columns) > len(was) {
		pinReferences(w, old, was, c.Columns)
	}
	res.ObjectId, w.changed = old.id, true
	return nil
}

// checkAppendsColumns enforces PostgreSQL's rule for replacing a view: the existing columns keep their names, types and order.
func checkAppendsColumns(view string, before, after []*millracev1.Column, remedy string) error {
	if len(after) < len(before) {
		return fault.SQL(fault.Invalid, sqlBadTable, "cannot drop columns from view %q; %s", view, remedy)
	}
	for i, col := range before {
		switch now := after[i]; {
		case now.Name != col.Name:
			return fault.SQL(fault.Invalid, sqlBadTable, "cannot change name of view column %q to %q; %s", col.Name, now.Name, remedy)
		case now.Type != col.Type || now.Declared != col.Declared:
			return fault.SQL(fault.Invalid, sqlBadTable, "cannot change data type of view column %q; %s", col.Name, remedy)
		}
	}
	return nil
}

// pinReferences records an object's current name and number of columns in the views that read it, before either changes. Their texts then keep their
// meaning, including that of SELECT *. New columns are appended, and no text uses a dropped one. It returns the result of textsNaming.
func pinReferences(w *workingState, o object, before, after []*millracev1.Column) (naming map[uint64]bool) {
	naming = textsNaming(depgraph.Of(w.st), o.id)
	now := func(reader uint64, reads []*internalv1.Former) ([]*internalv1.Former, bool) {
		at := slices.IndexFunc(reads, func(f *internalv1.Former) bool { return f.Object == o.id })
		if at < 0 && !naming[reader] {
			return reads, false
		}
		if at < 0 {
			return append(slices.Clip(reads), &internalv1.Former{Object: o.id, Name: o.name, Columns: survivingColumns(before, after, len(before))}), true
		}
		columns := survivingColumns(before, after, int(reads[at].Columns))
		if columns == reads[at].Columns {
			return reads, false
		}
		reads = slices.Clone(reads)
		reads[at] = proto.CloneOf(reads[at])
		reads[at].Columns = columns
		return reads, true
	}
	for i, v := range w.st.Views {
		if reads, changed := now(v.Id, v.Reads); changed {
			w.editView(i).Reads = reads
		}
	}
	for i, v := range w.st.PlainViews {
		if reads, changed := now(v.Id, v.Reads); changed {
			w.editPlainView(i).Reads = reads
		}
	}
	for i, f := range w.st.Functions {
		if reads, changed := now(f.Id, f.Reads); changed && o.kind != kindFunction {
			w.editFunction(i).Reads = reads
		}
	}
	return naming
}

// survivingColumns returns the position in after of the last one of the first n columns of before that still exists, or 0.
func survivingColumns(before, after []*millracev1.Column, n int) uint32 {
	number := func(columns []*millracev1.Column, i int) uint32 { return cmp.Or(columns[i].Number, uint32(i+1)) } // see record.NewSchema
	were := make(map[uint32]bool, n)
	for i := range min(n, len(before)) {
		were[number(before, i)] = true
	}
	for i := len(after) - 1; i >= 0; i-- {
		if were[number(after, i)] {
			return uint32(i + 1)
		}
	}
	return 0
}

const sqlBadTable = "42P16"

// PlainViewByID returns the definition of a plain view or a policy, or nil.
func PlainViewByID(st *internalv1.ClusterState, id uint64) *internalv1.PlainViewDef {
	if at := plainViewIndex(st, id); at >= 0 {
		return st.PlainViews[at]
	}
	return nil
}
