package tree

import "slices"

// ViewOptions are the options of a materialized view that affect its plan. Durations are microseconds; 0: not set.
type ViewOptions struct {
	StateTTL, Retention int64
	Final               bool // emit = 'final'
	// FinalOver says that emit = 'final' applies to the query's window functions, and not to windows in FROM.
	FinalOver bool
	// Stamps asks for a plan.Plan.Stamped plan without a retention. The view must be append-only and have no key.
	Stamps bool
	// SeparateAggregates keeps equal aggregates of different select items apart, because each may continue another history.
	SeparateAggregates bool
	// FilterAfterGrouping leaves conditions on the keys above a grouping, where they also apply to the groups that a view has inherited.
	FilterAfterGrouping bool
	// Joins is nil to plan the joins without costs, as 0.4.0 does.
	Joins *JoinOptions
	// The positions of the options in the statement.
	StateTTLAt, RetentionAt, FinalAt int
}

// Closes reports whether the view needs to know when its windows are complete.
func (o *ViewOptions) Closes() bool { return o.Final || o.Retention > 0 }

// UsesArrival reports whether the view may need the arrival time of records.
func (o *ViewOptions) UsesArrival() bool { return o.Closes() || o.StateTTL > 0 }

// Stamp is the columns that record when a relation's rows arrived: see plan.Stamp. The zero value means that this is unknown.
type Stamp struct{ Tick, Time int }

// Known reports whether there are such columns.
func (s Stamp) Known() bool { return s.Time != 0 }

// IDs returns the columns.
func (s Stamp) IDs() []int { return []int{s.Tick, s.Time} }

// TTLRel says that the state of an aggregate, a DISTINCT, a top-N or a join expires by arrival time: see plan.TTL.
type TTLRel struct {
	Stamps      []Stamp // by input
	Deduplicate bool    // of a top-N: it keeps the first row by arrival, and is planned as a plan.Deduplicate
	Earliest    bool    // the same for the first row by event time, which a later arrival can replace
}

// Prompt reports whether each row of r appears in the tick of the record that column id is taken from.
func (r *Rel) Prompt(id int) bool {
	switch r.Kind {
	case RelScan:
		return slices.Contains(r.Outs(), id)
	case RelFilter, RelExtend, RelUnnest:
		return !slices.ContainsFunc(r.Nodes(), UsesNow) && r.In[0].Prompt(id)
	case RelTemporal:
		return !r.Temporal.ByTime && r.In[0].Prompt(id)
	case RelShared:
		at := slices.Index(r.Shared.Cols, id)
		return at >= 0 && r.Shared.Def.Rel.Prompt(r.Shared.Def.Cols[at])
	}
	return false
}

// Walk calls fn for each relation of the tree, inputs first. It does not enter shared queries.
func (r *Rel) Walk(fn func(*Rel)) {
	for _, in := range r.In {
		in.Walk(fn)
	}
	fn(r)
}

// WalkAll is Walk over a statement's shared queries and then over root.
func (a *Analysis) WalkAll(root *Rel, fn func(*Rel)) {
	for _, d := range a.Shared {
		if d.Uses > 0 {
			d.Rel.Walk(fn)
		}
	}
	root.Walk(fn)
}
