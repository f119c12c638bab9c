package catalog

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// commentOn stores a comment under the column's name, or under "" for the object itself.
func commentOn(w *workingState, res *internalv1.CommandResult, c *internalv1.CommentOn) error {
	if c.Kind == kindSchema {
		at := schemaIndex(w.st, c.Name)
		if at < 0 {
			return noSchema(c.Name)
		}
		w.editSchema(at).Comment = c.Comment
		return nil
	}
	o, err := objectToAlter(w.st, res, c.Name, c.Kind, false)
	if err != nil {
		return err
	}
	if c.Constraint {
		return commentOnConstraint(w, res, c, o)
	}
	set := func(columns []*millracev1.Column, comments map[string]string) (map[string]string, error) {
		if c.Column != "" && !slices.ContainsFunc(columns, func(col *millracev1.Column) bool { return col.Name == c.Column }) {
			return nil, fault.SQL(fault.NotFound, sqlUndefinedColumn, "column %q of relation %q does not exist", OneLine(c.Column), c.Name)
		}
		out := maps.Clone(comments)
		if out == nil {
			out = map[string]string{}
		}
		if out[c.Column] = c.Comment; c.Comment == "" {
			delete(out, c.Column)
		}
		return out, nil
	}
	res.ObjectId = o.id
	id := o.id
	if o.log != 0 { // ALTER gives a table's rows a new ID, so comments are stored with its log
		id = o.log
	}
	if at := streamIndex(w.st, id); at >= 0 {
		def := editStream(w.st.Streams[at])
		if def.Comments, err = set(def.Stream.Columns, def.Comments); err == nil {
			setStream(w, at, def)
			w.changed = true
		}
		return err
	}
	if at := viewIndex(w.st, id); at >= 0 {
		comments, err := set(w.st.Views[at].Columns, w.st.Views[at].Comments)
		if err == nil {
			w.editView(at).Comments = comments
		}
		return err
	}
	if at := plainViewIndex(w.st, id); at >= 0 {
		comments, err := set(w.st.PlainViews[at].Columns, w.st.PlainViews[at].Comments)
		if err == nil {
			w.editPlainView(at).Comments = comments
		}
		return err
	}
	if at := typeIndex(w.st, id); at >= 0 && c.Column == "" {
		w.editType(at).Comment = c.Comment
		return nil
	}
	if at := functionIndex(w.st, id); at >= 0 && c.Column == "" {
		w.editFunction(at).Comment = c.Comment
		return nil
	}
	if at := sequenceIndex(w.st, id); at >= 0 && c.Column == "" {
		w.editSequence(at).Comment = c.Comment
		return nil
	}
	return fault.SQL(fault.Unsupported, "0A000", "a comment on %s %q is not supported", kindWord(o.kind), c.Name)
}

// commentOnConstraint is commentOn for a constraint of a table.
func commentOnConstraint(w *workingState, res *internalv1.CommandResult, c *internalv1.CommentOn, o object) error {
	at := streamIndex(w.st, o.log)
	if at < 0 || !hasConstraint(w.st.Streams[at], c.Column) {
		return fault.SQL(fault.NotFound, sqlNoObject, "constraint %q for table %q does not exist", OneLine(c.Column), c.Name)
	}
	def := editStream(w.st.Streams[at])
	if def.ConstraintComments == nil {
		def.ConstraintComments = map[string]string{}
	}
	if def.ConstraintComments[c.Column] = c.Comment; c.Comment == "" {
		delete(def.ConstraintComments, c.Column)
	}
	res.ObjectId = o.id
	setStream(w, at, def)
	return nil
}

// hasConstraint reports whether a table has the named constraint. The empty name stands for the primary key, which every table has.
func hasConstraint(def *internalv1.StreamDef, name string) bool {
	return name == "" ||
		slices.ContainsFunc(def.Stream.Checks, func(c *millracev1.Check) bool { return c.Name == name }) ||
		slices.ContainsFunc(def.Uniques, func(u *internalv1.UniqueDef) bool { return u.Name == name && !u.Bare }) ||
		slices.ContainsFunc(def.References, func(f *internalv1.ForeignKeyDef) bool { return f.Name == name })
}

// moveComments applies dropped and renamed columns to their comments.
func moveComments(comments map[string]string, changes []*internalv1.ColumnChange) {
	for _, ch := range changes {
		text, ok := comments[ch.Column]
		if to := ch.GetRename(); ok && (to != "" || ch.GetDrop()) {
			if delete(comments, ch.Column); to != "" {
				comments[to] = text
			}
		}
	}
}
