package ddl

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/stats"
	"github.com/millrace/millrace/dataflow/inherit"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
)

// changeKind says what a statement wants of the view that it replaces.
type changeKind int

const (
	replaceQuery  changeKind = iota // the result of the new query over all input
	rebuildQuery                    // the same, computed from the retained input alone
	continueQuery                   // the old results, and the new query for later input
	changeOptions                   // the old results, and other lifetimes from now on
	revertQuery                     // the results of an earlier version of the view
	convertQuery                    // the same results, for an input whose columns have got wider types
	renameOutput                    // the same results under another name
	recomputeKeys                   // some keys computed again, and the same results for the others
	recomputeAll                    // the same definitions, without any earlier state: after an erasure or an upgrade
)

// census covers a relation, the views above it, some other objects, and everything that any of them reads.
func (ex *Executor) census(ctx context.Context, c *catalogcache.Snapshot, relation uint64, others ...uint64) stats.Census {
	roots := slices.Clone(others)
	for _, n := range c.Graph.Affected(depgraph.Input|depgraph.Version, relation) {
		roots = append(roots, n.ID)
	}
	scope := stats.ScopeOf(c, roots...)
	nodes, _ := ex.stats.All(ctx, &internalv1.StatsRequest{Objects: scope}, removedTimeout)
	return stats.CensusOf(c, nodes).Within(scope)
}

// succession decides what the views of one replacement group keep of the views that they replace.
type succession struct {
	stats.Census
	kind     changeKind
	reverted uint64 // of revertQuery: the Raft index of the swap that is undone
	converts bool   // of revertQuery: a column that the earlier version reads has got another type since
	selected []Loss // of a recomputation: what the selected keys lose

	allowsLoss  bool // the statement has the option allow_data_loss
	canContinue bool // CONTINUE AS would make the same change without a loss
	automatic   bool // no statement has asked for the change

	// equal has the new views that have the rows of their predecessors, and lossy those that lack results. Both are by ID.
	equal map[uint64]inherit.Input
	lossy map[uint64]bool
	// warnings names the kept views that lose an input.
	warnings []string
	// outcomes has an entry for each view, in the order of the calls of decide.
	outcomes []outcome
}

// outcome is what becomes of one view.
type outcome struct {
	old, def *internalv1.ViewDef
	plan     *plan.Plan
	result   *inherit.Result // nil if the view is computed again for the reason why
	why      string
	read     []string // the names of the inputs that are backfilled

	history    history  // of the old view
	incomplete []uint64 // the inputs that the new view is computed from, and that lack rows
	losses     []Loss
	lossyInput string // the name of an input that loses results in the same change, or ""
	inexact    string // if columns are converted: why the view must continue from its old state, or ""
}

func newSuccession(kind changeKind, census stats.Census) *succession {
	return &succession{Census: census, kind: kind, equal: map[uint64]inherit.Input{}, lossy: map[uint64]bool{}}
}

// decide sets the inheritance of def, which replaces old and will get an ID, and adapts its plan. c has the new views that def reads. A dependent
// has an unchanged text.
func (s *succession) decide(c *catalogcache.Snapshot, old, def *internalv1.ViewDef, id uint64, dependent bool) (err error) {
	def.RevertsTo = old.RevertsTo
	if !dependent && len(def.Inheritance.GetSelection()) > 0 { // see planRecomputation
		s.outcomes = append(s.outcomes, outcome{old: old, def: def, read: inputNames(c, def), losses: s.selected})
		return nil
	}
	if kept := s.predecessor(c, old); kept != old {
		old, def.RevertsTo = kept, 0
	}
	o := outcome{old: old, def: def, history: historyOf(c, old, s.Census)}
	if s.kind == convertQuery || s.converts {
		o.inexact = mustContinue(c, old, s.Census)
	}
	if o.plan, err = plan.Unmarshal(def.Plan); err != nil {
		return err
	}
	lost := incompleteInputs(c, def, s.MayBeTrimmed(c))
	for _, input := range depgraph.InputsOf(def) {
		if s.lossy[input] && !slices.Contains(lost, input) {
			lost = append(lost, input)
		}
	}
	read := slices.DeleteFunc(slices.Clone(depgraph.InputsOf(def)), func(id uint64) bool { return c.Objects[ids.StreamID(id)] == nil && c.Streams[ids.StreamID(id)] == nil })
	def.Inheritance = nil
	if o.why = s.obstacle(c, old, def, dependent, len(lost)+len(o.history.losses) > 0); o.why == "" {
		o.result = s.compare(c, &o, dependent, lost)
		if err := s.record(old, def, &o, dependent, len(lost) > 0); err != nil {
			return err
		}
		if h := def.Inheritance; h != nil && h.ContinuedTick != nil {
			h.Earlier = earlierDefinitions(c, old, h.Steps)
		}
		if lost, read = o.result.Lost, o.result.Backfilled; o.result.SameRows {
			s.equal[id] = equivalent(old, o)
		}
	}
	o.incomplete, o.read = lost, namesOf(c, read)
	o.losses = o.findLosses(c)
	for _, input := range s.outcomes {
		if (len(input.losses) > 0 || input.lossyInput != "") && !o.hasSameRows() && slices.Contains(depgraph.InputsOf(def), c.Newest(input.old.Id)) {
			o.lossyInput = input.old.Name
		}
	}
	s.lossy[id], s.outcomes = len(lost) > 0, append(s.outcomes, o)
	if dependent {
		return nil
	}
	return s.check(c, def, &o)
}

// obstacle returns why a view is computed again without regard to its old state, or "". With lossy, that may lose results.
func (s *succession) obstacle(c *catalogcache.Snapshot, old, def *internalv1.ViewDef, dependent, lossy bool) string {
	totals, exact := s.Views[old.Id], s.kind == replaceQuery || dependent && s.kind != revertQuery
	switch {
	case s.kind == rebuildQuery || s.kind == recomputeAll:
		return "REBUILD keeps no state"
	case def.Alert != nil && !dependent && s.kind != convertQuery && s.kind != continueQuery:
		return "a new definition of an alert starts without instances"
	case catalog.ViewWidth(c.State, old) != catalog.ViewWidth(c.State, def):
		return "its number of partitions changes"
	case old.Pause != nil || totals != nil && totals.State == "paused":
		return "it is paused"
	case totals != nil && totals.State == "failed":
		return "it has failed"
	case old.Incomplete != "":
		return "it has set keys aside"
	case startOf(old) != startOf(def):
		return "its option start changes"
	case exact && slices.ContainsFunc(depgraph.InputsOf(def), func(id uint64) bool { return c.Streams[ids.StreamID(id)].GetMaxAheadSince() > catalog.Ancestor(old) }):
		return "max_ahead of its input has changed"
	case lossy || !exact:
		return ""
	case totals != nil && totals.State != "live":
		return "it is " + totals.State + ", and its input is complete"
	}
	return ""
}

// startOf returns the tick after which a view reads its streams: 0 for the beginning, and 1 for the creation of a view that has no ID yet.
func startOf(def *internalv1.ViewDef) uint64 {
	if !def.StartNow {
		return 0
	}
	return cmp.Or(def.StartTick, def.CreatedTick, 1)
}

// reshapesColumn reports whether a replacement gives a STRUCT column other fields, so that it cannot show the old values.
func reshapesColumn(old, def *internalv1.ViewDef) bool {
	return slices.ContainsFunc(old.Columns, func(was *millracev1.Column) bool {
		return slices.ContainsFunc(def.Columns, func(is *millracev1.Column) bool {
			return is.Name == was.Name && is.Type == was.Type && !formats.SameValues(was, is)
		})
	})
}

func (s *succession) compare(c *catalogcache.Snapshot, o *outcome, dependent bool, lost []uint64) *inherit.Result {
	old, def := o.old, o.def
	inputs := func(object uint64) inherit.Input {
		if table := c.Views[ids.StreamID(object)].GetTable(); table != 0 { // ALTER TABLE replaces its rows with equal ones
			return inherit.Input{Object: table, SamePlace: true, Columns: columnIdentities(plannedColumns(c, object, 0))}
		}
		if c.Streams[ids.StreamID(object)] != nil {
			in := inherit.Input{Object: object, SamePlace: true, Columns: columnIdentities(plannedColumns(c, object, 0))}
			in.Converted = convertedSince(c, object, catalog.PlannedTick(old))
			if o.inexact == "" { // casts are not exact, but the fields of an extended STRUCT are
				maps.DeleteFunc(in.Converted, func(_ string, was record.Field) bool { return was.Type.Elem() != record.Row })
			}
			return in
		}
		return s.equal[object]
	}
	oldInputs := func(object uint64) inherit.Input {
		// The old view routes the rows of such an input by the width that the input once had.
		widened := slices.ContainsFunc(old.Inputs, func(in *internalv1.ViewInput) bool { return in.View == object })
		if input := c.Objects[ids.StreamID(object)]; widened && input != nil && input.Plan.Placed == nil {
			return inherit.Input{Object: old.Id, SamePlace: true}
		}
		in := inputs(object)
		if c.Streams[ids.StreamID(object)] != nil {
			in.Columns, in.Converted = columnIdentities(plannedColumns(c, object, catalog.PlannedTick(old))), nil
		}
		return in
	}
	return inherit.Compare(
		&inherit.View{Plan: c.Objects[ids.StreamID(old.Id)].Plan, Start: startOf(old), Inputs: oldInputs},
		&inherit.View{Plan: o.plan, Start: startOf(def), Inputs: inputs},
		inherit.Options{
			Continue: (s.kind == continueQuery && !dependent || o.inexact != "") && !reshapesColumn(old, def),
			Retyped:  o.inexact != "",
			// With complete input, a recomputation applies the new lifetimes to all of it.
			Lifetimes:     len(lost)+len(o.history.losses) > 0 || s.kind != replaceQuery,
			Diverged:      old.Inheritance.GetIrreproducible(),
			Continued:     old.Inheritance.GetContinuedTick() != 0,
			Incomplete:    func(object uint64) bool { return slices.Contains(lost, c.Whole(object)) },
			Irreplaceable: func(object uint64) bool { return o.history.inputs[currentInput(c, old, object)] },
			Versions:      o.history.versions,
		})
}

// record stores a comparison in the new definition.
func (s *succession) record(old, def *internalv1.ViewDef, o *outcome, dependent, lossy bool) (err error) {
	r := o.result
	if len(r.Steps) == 0 && (!r.SameRows || lossy) {
		return nil
	}
	h := &internalv1.ViewInheritance{From: old.Id}
	if def.Inheritance = h; !lossy { // the logs must then still be complete when the new view reads them
		h.Origin = catalog.Origin(old)
	}
	if len(r.Steps) == 0 {
		return nil
	}
	h.Ancestor, h.Irreproducible, h.Backfilled, h.Lost = catalog.Ancestor(old), r.Diverged || lossy, r.Backfilled, r.Lost
	if s.kind == continueQuery && !dependent {
		h.ContinuedTick = new(uint64)
	} else if old.Inheritance != nil {
		h.ContinuedTick = old.Inheritance.ContinuedTick
	}
	for i, column := range r.Columns {
		if v := validityOf(old, column); v != nil {
			if h.Validity == nil {
				h.Validity = map[string]*internalv1.ColumnValidity{}
			}
			h.Validity[o.plan.Output[i].Name] = v
		}
	}
	if h.Steps, err = inherit.Marshal(r.Steps); err == nil {
		def.Plan, err = plan.Marshal(o.plan)
	}
	return err
}

// validityOf returns from when a new column is valid, or nil if it covers all input.
func validityOf(old *internalv1.ViewDef, column inherit.Column) (latest *internalv1.ColumnValidity) {
	if column.Added || column.Incomplete {
		return &internalv1.ColumnValidity{Backfilled: !column.Added}
	}
	from := slices.Concat(column.From, column.SharesState)
	if column.Equals >= 0 {
		from = []int{column.Equals}
	}
	for _, at := range from {
		if v := old.Inheritance.GetValidity()[old.Columns[at].Name]; v.GetTick() > latest.GetTick() {
			latest = v
		}
	}
	return latest
}

// equivalent describes a new view to the comparison of its dependents.
func equivalent(old *internalv1.ViewDef, o outcome) inherit.Input {
	in := inherit.Input{Object: old.Id, SamePlace: o.result.SamePlace, Columns: map[string]string{}}
	for i, column := range o.result.Columns {
		name := o.plan.Output[i].Name
		if in.Columns[name] = ""; column.Equals >= 0 {
			in.Columns[name] = old.Columns[column.Equals].Name
		}
	}
	return in
}

func namesOf(c *catalogcache.Snapshot, objects []uint64) (names []string) {
	for _, id := range objects {
		if name := c.NameOf(c.Whole(id)); !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// extendsResults reports whether the new view starts with the old results, without applying its plan to input that the old one has processed.
func (o *outcome) extendsResults(c *catalogcache.Snapshot) bool {
	return o.result != nil && len(o.result.Steps) > 0 && !o.result.ReadsEarlierInput(func(object uint64) bool {
		return slices.ContainsFunc(depgraph.InputsOf(o.old), func(id uint64) bool { return c.Newest(id) == c.Whole(object) })
	})
}

// check rejects a change that promises to keep a view's results, but cannot.
func (s *succession) check(c *catalogcache.Snapshot, def *internalv1.ViewDef, o *outcome) error {
	const advice = "; CREATE OR REPLACE MATERIALIZED VIEW computes it from the retained input instead, and needs WITH (allow_data_loss = true) if that loses results"
	switch {
	case s.kind == revertQuery && len(o.losses) > 0:
		return fault.SQL(fault.Conflict, "55000", "cannot revert %q because the state of its earlier version cannot be continued: %s", def.Name, cmp.Or(o.why, "its inputs have changed"))
	case s.kind != continueQuery:
		return nil
	case o.result == nil:
		return fault.SQL(fault.Conflict, "55000", "cannot continue %q because %s"+advice, def.Name, o.why)
	}
	if !o.extendsResults(c) {
		return fault.SQL(fault.Unsupported, "0A000", "cannot continue %q because the new query cannot extend the old results; "+
			"keep the number, types and order of the grouping keys, the windows and the types of the columns, and change nothing below an operator whose input is updated or deleted"+advice, def.Name)
	}
	for i, column := range o.result.Columns {
		name := o.plan.Output[i].Name
		if at := catalogcache.SchemaOf(o.old.Columns).Index(name); at >= 0 && (column.Added || column.Equals >= 0 && !slices.Contains(column.From, at) && column.Aggregates) {
			return fault.SQL(fault.Unsupported, "0A000", "cannot continue %q because column %q would get another aggregate function or input, which cannot extend its old values; "+
				"give the new column another name", def.Name, name)
		}
	}
	return nil
}
