package backend

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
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

// FunctionSQL implements console.FunctionNamer.
func (b *Backend) FunctionSQL(signature string) (string, error) {
	c := b.Applied.Snapshot()
	_, f := c.Function(signature)
	if f == nil {
		return "", fault.New(fault.NotFound, "function %s does not exist", signature)
	}
	types := make([]string, len(f.Args))
	for i, a := range f.Args {
		if types[i] = a.TypeText(); a.Of != nil { // a name that a user has chosen
			name, isArray := strings.CutSuffix(types[i], "[]")
			if types[i] = qualified(c, name); isArray {
				types[i] += "[]"
			}
		}
	}
	return qualified(c, f.Name) + "(" + strings.Join(types, ", ") + ")", nil
}

// qualified writes a stored name for a statement.
func qualified(c *catalogcache.Snapshot, name string) string {
	schema, bare := c.Split(name)
	if schema == syntax.PublicSchema {
		return syntax.NameText(bare)
	}
	return syntax.NameText(schema) + "." + syntax.NameText(bare)
}
