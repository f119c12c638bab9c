package catalogcache

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// WithNames returns c as it is once columns of a stream or table have other names, for texts to be tried with it. Nothing else of the relation
// changes, so that no statement can run with what it returns.
func (c *Snapshot) WithNames(of *sql.Object, names map[string]string) *Snapshot {
	columns := slices.Clone(of.Columns)
	for i, f := range columns {
		if name, ok := names[f.Name]; ok {
			columns[i].Name = name
		}
	}
	return c.WithColumns(of, columns)
}

// WithColumns is like WithNames, but replaces all columns of a relation.
func (c *Snapshot) WithColumns(of *sql.Object, columns record.Schema) *Snapshot {
	then := *of
	then.Columns = columns
	return c.with(of, then)
}

// WithText is like WithNames, but replaces the definition of a plain view.
func (c *Snapshot) WithText(of *sql.Object, text string) *Snapshot {
	then := *of
	then.Text = text
	return c.with(of, then)
}

func (c *Snapshot) with(of *sql.Object, then sql.Object) *Snapshot {
	out := *c
	out.ByName, out.Objects = maps.Clone(c.ByName), maps.Clone(c.Objects)
	if named := c.ByName[of.Name]; named != nil && named.ID == of.ID {
		out.ByName[of.Name] = &then
	}
	follow := func(o *sql.Object) *sql.Object { // views that know the relation by another name
		reads := maps.Clone(o.Reads)
		for name, f := range reads {
			if f.Object.ID == of.ID {
				f.Object = &then
				reads[name] = f
			}
		}
		changed := *o
		changed.Reads = reads
		return &changed
	}
	for name, o := range out.ByName {
		if len(o.Reads) > 0 {
			out.ByName[name] = follow(o)
		}
	}
	for id, o := range out.Objects {
		if len(o.Reads) > 0 {
			out.Objects[id] = follow(o)
		}
	}
	out.policyViews = maps.Clone(c.policyViews)
	for id, o := range out.policyViews {
		out.policyViews[id] = follow(o)
	}
	return &out
}

// Reader is something that reads a relation.
type Reader struct {
	ID   uint64
	Name string
	View *sql.Object // nil: it is a sink
}

// What says what kind of thing it is.
func (r Reader) What() string {
	if r.View == nil {
		return string(syntax.ObjectSink)
	}
	if r.View.Columns == nil {
		return depgraph.Policy.String()
	}
	return string(r.View.Kind)
}

// ReadersOf returns the views and sinks that name a stream or table, including pending replacements.
func (c *Snapshot) ReadersOf(of *sql.Object) []Reader {
	var materialized, plain, sinks []Reader
	for _, n := range c.Graph.Readers(of.ID) {
		switch n.Class {
		case depgraph.View, depgraph.Alert:
			if n.ReplacedBy == 0 {
				materialized = append(materialized, Reader{n.ID, n.Name, c.Objects[ids.StreamID(n.ID)]})
			}
		case depgraph.PlainView:
			plain = append(plain, Reader{n.ID, n.Name, c.ByName[n.Name]})
		case depgraph.Policy:
			plain = append(plain, Reader{n.ID, n.Name, c.policyViews[n.ID]})
		case depgraph.Sink:
			sinks = append(sinks, Reader{ID: n.ID, Name: n.Name})
		}
	}
	return slices.Concat(materialized, plain, sinks)
}
