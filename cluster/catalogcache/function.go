package catalogcache

import (
	"cmp"
	"maps"
	"slices"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/syntax"
)

// functions are those of a state, parsed.
type functions struct {
	all    *syntax.Functions
	parsed map[*internalv1.FunctionDef]*syntax.Function
	named  map[string]*internalv1.FunctionDef // by signature
}

// setFunctions parses the functions of c's state that prev hasn't. Their types may have changed as any type has.
func (c *Snapshot) setFunctions(prev *Snapshot) {
	types := prev != nil && slices.Equal(prev.State.Types, c.State.Types)
	if types && slices.Equal(prev.State.Functions, c.State.Functions) {
		c.functions = prev.functions
		return
	}
	next := functions{parsed: map[*internalv1.FunctionDef]*syntax.Function{}, named: make(map[string]*internalv1.FunctionDef, len(c.State.Functions))}
	list := make([]*syntax.Function, len(c.State.Functions))
	var aggregates []*syntax.Function // parsed just now, so no other snapshot shares them yet
	for i, def := range c.State.Functions {
		if types {
			list[i] = prev.functions.parsed[def]
		}
		if list[i] == nil {
			if list[i] = c.parseFunction(def); list[i].Aggregate != nil {
				aggregates = append(aggregates, list[i])
			}
		}
		next.parsed[def], next.named[def.Name] = list[i], def
	}
	next.all = syntax.NewFunctions(list)
	c.functions = next
	for _, f := range aggregates {
		// On an error the result type stays that of the state. It is only displayed, and a call reports the error.
		_ = bind.ResolveAggregate(f, c)
	}
}

func (c *Snapshot) parseFunction(def *internalv1.FunctionDef) *syntax.Function {
	schema := c.schema(def.Name)
	f, err := bind.StoredFunction(def.Id, def.Name, def.Sql, def.Body, func(name string) *syntax.UserType {
		t := cmp.Or(c.Types[name], c.Types[syntax.StoredName(schema, name)])
		if _, builtIn := syntax.TypeNames[name]; builtIn && t != nil && t.ID > def.Id { // the function was defined with the built-in type
			return nil
		}
		return t
	})
	if err != nil { // a type of it is gone, perhaps: who calls it is told
		return &syntax.Function{ID: def.Id, Name: syntax.FunctionOf(def.Name), Broken: syntax.InFunction(def.Name, err)}
	}
	sql.PinFunction(f, func(id uint64) bool {
		return slices.Contains(def.LaterFunctions, id) || f.Atomic && !slices.Contains(depgraph.InputsOf(def), id)
	})
	f.Renamed = len(def.Reads) > 0
	return f
}

// NamesOf implements sql.FunctionCatalog.
func (c *Snapshot) NamesOf(function uint64) map[string]sql.Former {
	out := map[string]sql.Former{}
	for _, f := range c.State.Functions {
		if f.Id != function {
			continue
		}
		for _, r := range f.Reads {
			if o := c.named(r.Object); o != nil {
				out[r.Name] = sql.Former{Object: o, Columns: int(r.Columns)}
			}
		}
	}
	return out
}

// MadeFunctions implements sql.FunctionCatalog.
func (c *Snapshot) MadeFunctions(name string) []*syntax.Function { return c.functions.all.Named(name) }

// Functions returns those that somebody has made.
func (c *Snapshot) Functions() *syntax.Functions { return c.functions.all }

// Function returns the definition of a function by its signature, and the function; nil: there is none.
func (c *Snapshot) Function(signature string) (*internalv1.FunctionDef, *syntax.Function) {
	def := c.functions.named[signature]
	return def, c.functions.parsed[def]
}

// HasFunctions tells whether there are any.
func (c *Snapshot) HasFunctions() bool { return len(c.functions.named) > 0 }

// SignatureOf returns that of a function by its id.
func (c *Snapshot) SignatureOf(id uint64) string {
	for _, f := range c.State.Functions {
		if f.Id == id {
			return f.Name
		}
	}
	return ""
}

// Definer returns the SECURITY DEFINER function with an ID as the object of privileges. ok is false if there is no such function.
func (c *Snapshot) Definer(id uint64) (_ access.Object, ok bool) {
	def, f := c.Function(c.SignatureOf(id))
	return access.Function(def.GetName()), f != nil && f.Definer
}

// rememberCalls tells views which functions their texts mean whose names mean others by now: a materialized view goes on with those that it was planned with.
func (c *Snapshot) rememberCalls(defs definitions) {
	for _, v := range defs.views {
		o := c.Objects[ids.StreamID(v.Id)]
		if len(v.Calls) == 0 || o == nil {
			continue
		}
		list := make([]*syntax.Function, len(v.Calls))
		for i, def := range v.Calls {
			list[i] = c.parseFunction(def)
			sql.PinFunction(list[i], func(id uint64) bool { return !slices.Contains(depgraph.InputsOf(v), id) })
		}
		o.Calls = byName(list)
	}
	for _, v := range defs.plainViews {
		var list []*syntax.Function
		for _, r := range v.Reads {
			at := slices.IndexFunc(c.State.Functions, func(f *internalv1.FunctionDef) bool { return f.Id == r.Object })
			if at < 0 {
				continue
			}
			then := *c.functions.parsed[c.State.Functions[at]]
			then.Name = syntax.FunctionOf(r.Name)
			list = append(list, &then)
		}
		if o := c.PlainView(v); o != nil && len(list) > 0 {
			o.Calls = byName(list)
			for name, named := range o.Calls { // overloads that keep their name
				for _, f := range c.MadeFunctions(name) {
					if slices.Contains(depgraph.InputsOf(v), f.ID) && !slices.ContainsFunc(named, func(o *syntax.Function) bool { return o.ID == f.ID }) {
						named = append(named, f)
					}
				}
				o.Calls[name] = named
			}
		}
	}
}

func byName(list []*syntax.Function) map[string][]*syntax.Function {
	out := map[string][]*syntax.Function{}
	for _, f := range list {
		out[f.Name] = append(out[f.Name], f)
	}
	return out
}

// CallersOf returns the materialized views and alerts whose plans have a function as it is.
func (c *Snapshot) CallersOf(id uint64) (names []string) {
	for _, n := range c.Graph.Readers(id) {
		if n.IsMaterialized() && !n.Hidden() {
			names = append(names, n.Name)
		}
	}
	return names
}

// signatures returns those of all functions.
func (c *Snapshot) signatures() []string { return slices.Sorted(maps.Keys(c.functions.named)) }

// laterFunctions returns sql.Object.LaterFunctions for a stream or table.
func laterFunctions(def *internalv1.StreamDef) map[string][]uint64 {
	if len(def.LaterFunctions) == 0 {
		return nil
	}
	out := map[string][]uint64{}
	for _, l := range def.LaterFunctions {
		out[l.Expression] = append(out[l.Expression], l.Function)
	}
	return out
}
