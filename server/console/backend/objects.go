package backend

import (
	"cmp"
	"context"
	"slices"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/server/console"
	"github.com/millrace/millrace/sql/syntax"
)

// Objects implements console.Cataloger.
func (b *Backend) Objects(ctx context.Context) (*console.Objects, error) {
	who, err := b.Who(ctx)
	if err != nil {
		return nil, err
	}
	c := b.Applied.Snapshot()
	if c == nil {
		return nil, catalogcache.NotReady()
	}
	sees := func(name string) bool {
		o := c.ByName[name]
		return !c.Internal(o) && !c.IsTemporary(o) && c.Policy.Sees(who, access.Object{Class: access.Relation, Name: name})
	}
	inputs := b.inputs.of(c)
	out := &console.Objects{}
	add := func(r console.Relation) {
		if sees(r.Name) {
			r.Inputs = slices.DeleteFunc(inputs[r.Name], func(name string) bool { return !sees(name) })
			out.Relations = append(out.Relations, r)
		}
	}
	for _, o := range c.ByName {
		add(console.Relation{Name: o.Name, Schema: o.Schema, Kind: o.Kind, Columns: o.Columns})
	}
	for _, sink := range c.State.Sinks {
		add(console.Relation{Name: sink.Name, Kind: syntax.ObjectSink})
	}
	slices.SortFunc(out.Relations, func(a, b console.Relation) int { return cmp.Compare(a.Name, b.Name) })
	for _, f := range c.State.Functions { // as in PostgreSQL, every role may list them
		out.Functions = append(out.Functions, f.Name)
	}
	return out, nil
}
