package catalogcache

import (
	"slices"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql"
)

// derived lists the relations that give access to others; see access.Derived.
func (c *Snapshot) derived() map[string]access.Derived {
	if len(c.State.Access.GetRoles()) == 0 {
		return nil
	}
	out, sources := map[string]access.Derived{}, c.sourceFinder()
	for _, s := range c.State.Streams {
		if inputs := depgraph.InputsOf(s); inputs != nil {
			out[s.Stream.Name] = access.Derived{Sources: sources(inputs), Writes: s.ChangelogOf == 0, Exposes: true}
		}
	}
	for _, q := range c.State.Queues {
		if q.Name != "" {
			jobs := access.Derived{Sources: sources([]uint64{q.Stream}), Exposes: true}
			out[q.Name], out[c.Streams[ids.StreamID(q.DeadLetters)].Stream.Name] = jobs, jobs
		}
	}
	readers := make(map[uint64]string, len(c.State.PlainViews)) // by CheckedRead.Through; the name is empty if the object reads as its caller
	for _, v := range c.State.PlainViews {
		if readers[v.Id] = ""; v.Policy == nil && !c.ByName[v.Name].Invoker {
			out[v.Name], readers[v.Id] = access.Derived{Sources: sources(depgraph.InputsOf(v)), Inlined: true}, v.Name
		}
	}
	definers := map[uint64]access.Object{}
	for _, def := range c.State.Functions {
		if readers[def.Id] = ""; c.functions.parsed[def].Definer {
			readers[def.Id], definers[def.Id] = def.Name, access.Function(def.Name)
		}
	}
	for _, v := range c.State.Views {
		if v.Table != 0 || Hidden(v) {
			continue
		}
		reads := c.checkedReads(v)
		all := sources(slices.DeleteFunc(slices.Clone(depgraph.InputsOf(v)), func(id uint64) bool { // the checked reads cover these
			return slices.ContainsFunc(reads, func(r *internalv1.CheckedRead) bool { return r.Object == id && definers[r.Through].Name != "" })
		}))
		for _, read := range reads {
			used := sources([]uint64{read.Object})
			if function, ok := definers[read.Object]; ok {
				used = []access.Source{{Object: function}}
			}
			// A sink's dead letters are read through a view that is not in the catalog, with the privileges on the sink.
			through, known := readers[read.Through]
			for _, source := range used {
				if source.Through = through; known || read.Through == 0 {
					all = append(all, source)
				}
			}
		}
		out[v.Name] = access.Derived{Sources: all}
	}
	return out
}

// sourceFinder returns a function that picks, from a definition's dependencies, the relations on which its owner needs privileges. The relations behind
// a plain view are left out, because they are read with the privileges of that view's owner.
func (c *Snapshot) sourceFinder() func(inputs []uint64) []access.Source {
	byID := make(map[uint64]*sql.Object, len(c.ByName))
	for _, o := range c.ByName {
		byID[o.ID] = o
	}
	for _, s := range c.State.Streams {
		if s.ChangelogOf != 0 { // the privilege on a relation covers its changes
			byID[s.Stream.Id] = byID[s.ChangelogOf]
		}
	}
	return func(inputs []uint64) (out []access.Source) {
		behind := c.BehindPlainViews(inputs)
		for _, id := range inputs {
			o := byID[id]
			if o == nil && c.Views[ids.StreamID(id)] != nil { // it was replaced, and its successor has the name
				o, id = c.ByName[c.NameOf(id)], c.Newest(id)
			}
			if o != nil && !behind[id] {
				out = append(out, access.Source{Object: relation(o.Name, string(o.Kind)), Internal: c.Internal(o)})
			}
		}
		return out
	}
}

// BehindPlainViews returns the objects that the plain views among some inputs read. It gives a replaced view or table as its newest version.
func (c *Snapshot) BehindPlainViews(inputs []uint64) (behind map[uint64]bool) {
	for _, id := range inputs {
		if c.Graph.Node(id).Class != depgraph.PlainView {
			continue
		}
		if behind == nil {
			behind = map[uint64]bool{}
		}
		for _, indirect := range c.Graph.Inputs(id) {
			behind[c.Newest(indirect)] = true
		}
	}
	return behind
}

func relation(name, kind string) access.Object {
	return access.Object{Class: access.Relation, Name: name, Kind: kind}
}

// Unauthorized is an object whose owner has lost a privilege that the object needs.
type Unauthorized struct {
	access.Object
	Running bool  // it is a source or sink that has not been paused yet
	Refusal error // names the missing grant
}

// Unauthorized lists the views, alerts, streams, sources and sinks whose owners lack privileges for them.
func (c *Snapshot) Unauthorized() (out []Unauthorized) {
	p := c.Policy
	if len(p.Roles()) == 0 {
		return nil
	}
	for name, o := range c.ByName {
		on := relation(name, string(o.Kind))
		if err := p.Usable(on); err != nil && !c.IsTemporary(o) {
			out = append(out, Unauthorized{Object: on, Refusal: err})
		}
	}
	for _, s := range c.State.Streams {
		o := c.ByName[s.Stream.Name]
		if s.Connector == nil || o == nil {
			continue
		}
		on := relation(o.Name, string(o.Kind))
		if err := c.ownerMayRun(on, s.Connector.Connection, nil); err != nil {
			out = append(out, Unauthorized{on, !s.Connector.Paused, err})
		}
	}
	sources := c.sourceFinder()
	for _, s := range c.State.Sinks {
		on := relation(s.Name, "sink")
		reads := sources(depgraph.InputsOf(s))
		for _, id := range depgraph.InputsOf(s) {
			if view := c.ByName[c.Graph.Node(id).Name]; view != nil && view.Invoker {
				reads = append(reads, sources(c.Graph.Inputs(id))...)
			}
		}
		if err := c.ownerMayRun(on, s.Connector.GetConnection(), reads); err != nil {
			out = append(out, Unauthorized{on, !s.Connector.GetPaused(), err})
		}
	}
	return out
}

// ownerMayRun checks the privileges that a source or sink needed when it was created.
func (c *Snapshot) ownerMayRun(on access.Object, connection string, reads []access.Source) error {
	p := c.Policy
	owner := p.OwnerOf(on)
	if connection != "" {
		if err := p.Check(owner, access.Usage, access.Object{Class: access.Connection, Name: connection}); err != nil {
			return err
		}
	}
	for _, source := range reads {
		if err := p.Check(owner, access.Select, source.Object); err != nil && (!source.Internal || p.Monitor(owner, "") != nil) {
			return err
		}
	}
	return nil
}
