package catalog

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
)

// A column can get a wider declaration without new rows, such as BIGINT for INTEGER. Everything that passes its values on must then hold them too.

// WiderColumns returns the columns with those of the declarations that hold more values, or nil if none does. declared is by position.
func WiderColumns(columns []*millracev1.Column, declared []string) (out []*millracev1.Column) {
	for i, c := range columns[:min(len(columns), len(declared))] {
		was, _ := record.ParseDeclared(c.Declared)
		is, _ := record.ParseDeclared(declared[i])
		if c.Declared == declared[i] || !was.Narrows() || !is.Widens(was) {
			continue
		}
		if out == nil {
			out = slices.Clone(columns)
		}
		out[i] = proto.CloneOf(c)
		out[i].Declared, out[i].UserType = declared[i], ""
	}
	return out
}

// WiderChangeStream returns the columns that a change stream needs for those of its relation, or nil if it holds all their values.
func WiderChangeStream(stream, relation []*millracev1.Column) []*millracev1.Column {
	declared := make([]string, len(stream))
	for i, c := range stream {
		declared[i] = c.Declared
		if at := slices.IndexFunc(relation, func(r *millracev1.Column) bool { return r.Name == c.Name && r.Type == c.Type }); at >= 0 {
			declared[i] = relation[at].Declared
		}
	}
	return WiderColumns(stream, declared)
}

// widenChangeStream lets the change streams of a view or table hold all values of the given columns.
func widenChangeStream(w *workingState, cmd header, of uint64, columns []*millracev1.Column) error {
	for at, s := range w.st.Streams {
		if s.ChangelogOf != of {
			continue
		}
		wider := WiderChangeStream(s.Stream.Columns, columns)
		if wider == nil {
			continue
		}
		err := amendColumns(w, cmd, at, func(next []*millracev1.Column) {
			for i, c := range next {
				c.Declared = wider[i].Declared
			}
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// retypeReaders gives the views above a relation the declarations that the proposer has planned, and widens the change streams to match.
func retypeReaders(w *workingState, cmd header, o object, columns []*millracev1.Column, r *internalv1.Retyping) error {
	if !cmd.has(readersFollowWiderTypes) {
		return nil
	}
	if r != nil && slices.ContainsFunc(Downstream(depgraph.Of(w.st), o.id), func(n depgraph.Node) bool { return n.ID >= r.NextObject }) {
		return errReplanTypes(o.name)
	}
	for _, v := range r.GetViews() {
		if text := viewText(w.st, v.View.GetObject()); text != "" && DigestOf(text) != v.View.Digest { // the same statement may have dropped it
			return errReplanTypes(o.name)
		}
		if at := plainViewIndex(w.st, v.View.GetObject()); at >= 0 {
			def := w.editPlainView(at)
			if def.Reported = slices.Clone(v.Reported); WiderColumns(def.Columns, v.Declared) != nil {
				def.Columns = WiderColumns(def.Columns, v.Declared)
			}
			if len(v.Columns) > 0 {
				def.Columns = v.Columns
			}
		} else if at := viewIndex(w.st, v.View.GetObject()); at >= 0 {
			if wider := WiderColumns(w.st.Views[at].Columns, v.Declared); wider != nil {
				w.editView(at).Columns = wider
			}
			if err := widenChangeStream(w, cmd, w.st.Views[at].Id, w.st.Views[at].Columns); err != nil {
				return err
			}
		}
	}
	return widenChangeStream(w, cmd, o.id, columns)
}

// Downstream returns the views, alerts and change streams that the values of a stream or table can reach, each after its inputs.
func Downstream(g *depgraph.Graph, relation uint64) (out []depgraph.Node) {
	var readers, order []uint64
	for _, n := range g.Readers(relation) {
		if n.Class != depgraph.Stream { // a stream over a topic decodes the records with its own columns
			readers = append(readers, n.ID)
		}
	}
	affected := map[uint64]depgraph.Node{}
	for _, n := range g.Affected(depgraph.Input, readers...) {
		if n.ReplacedBy == 0 && n.Class != depgraph.Sink && n.Class != depgraph.Queue && n.Class != depgraph.Function && n.Class != depgraph.Policy {
			affected[n.ID], order = n, append(order, n.ID)
		}
	}
	for _, id := range g.InputsFirst(order) {
		if n, ok := affected[id]; ok {
			out = append(out, n)
		}
	}
	return out
}

func errReplanTypes(name string) error {
	return fault.SQL(fault.Conflict, sqlInUse, "the views over %q changed while its new types were planned; run the statement again", name).WithReason(ReasonBeingReplaced)
}
