package inherit

import (
	"reflect"
	"slices"

	"github.com/millrace/millrace/dataflow/aggregate"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// match says which old operator's state a new operator can use.
type match struct {
	old        *node // nil: none
	aggs       []int // see Kept
	fill       []int
	held       *Mapping
	groups     *Mapping
	reload     []Feed // if set, the state is built from these instead of being copied
	changed    bool   // the operator will differ from one that had run from the beginning
	otherInput bool   // that is so because its input has changed

	// aggregates replaces those of the plan if the operator is kept.
	aggregates []plan.Agg
}

// position identifies an output column of an operator in the new plan.
type position struct{ stage, index, column int }

// matcher pairs the operators of a new plan with those of the old one.
type matcher struct {
	Options
	oldPlan *plan.Plan
	old     []*node
	taken   map[*node]bool
	// oldByName has, for the keys and aggregates of the new plan, the old ones that are shown under the same name.
	oldByName map[position]*term
	merges    bool              // see Result.Merges
	shown     map[position]bool // the aggregates of the new plan from which an output column is computed
}

// pairColumnsByName compares the output columns of both plans that have the same name, and as many keys and aggregates.
func (m *matcher) pairColumnsByName(old, next *View) {
	nodes := describe(next, func(*node) {})
	was, is := m.old[len(m.old)-1], nodes[len(nodes)-1]
	m.oldByName, m.shown = map[position]*term{}, map[position]bool{}
	sources, _ := lineage(nodes)
	for i, f := range next.Plan.Output {
		for _, s := range sources[i] {
			m.shown[position{s.n.stage, s.n.index, s.column}] = true
		}
		at := old.Plan.Output.Index(f.Name)
		if at < 0 {
			continue
		}
		before, now := was.cols[at].leaves(), is.cols[i].leaves()
		if len(before) != len(now) {
			continue
		}
		for k, t := range now {
			old := before[k]
			if same := indexOf(before, t); same >= 0 {
				old = before[same]
			}
			if t.of == nil || old.of == nil || t.typ != old.typ && !m.Retyped {
				continue
			}
			p := position{t.of.stage, t.of.index, t.column}
			if other := m.oldByName[p]; other != nil && other.id != old.id && (source{t.of, t.column}).aggregate() >= 0 {
				m.merges = true
			}
			m.oldByName[p] = old
		}
	}
}

// visit looks for the counterpart of a new operator. It prefers one with the same input.
func (m *matcher) visit(n *node) {
	for _, sameInput := range []bool{true, false} {
		for _, old := range m.old {
			if n.hasState() && old.layout == n.layout && (sameInput || m.Continue && !m.taken[old]) && m.try(n, old, sameInput) {
				m.taken[old] = true
				return
			}
		}
	}
	if at := slices.IndexFunc(m.old, func(old *node) bool { return m.tryReload(n, old) }); at >= 0 {
		m.taken[m.old[at]] = true
	}
}

// try sets n.match if the operator can continue from the state of an old one with the same layout.
func (m *matcher) try(n, old *node, sameInput bool) bool {
	found := match{old: old, changed: !sameInput, otherInput: !sameInput}
	if was, is := lifetime(old.op), lifetime(n.op); was != is {
		if found.changed = true; !m.Lifetimes || was == 0 || is == 0 {
			return false
		}
	}
	switch {
	case n.holdsRows():
		in := n.inputs[0]
		found.held = derive(old.inputs[0].relation, in.relation, len(in.cols), nil)
		if found.held == nil {
			return false
		}
	case grouping(n.op) != nil:
		if !m.groupsFit(n, &found, sameInput) || !m.tryGrouping(n, &found) {
			return false
		}
	case !inputsFit(n, old, sameInput) || !probesAlike(n, old) || old.place.id() != n.place.id():
		return false
	}
	if n.match = found; !sameInput && !n.holdsRows() {
		n.rows, n.describedAsOld = old.rows, true // its readers see the old rows, and the changes to them
	}
	return true
}

// lifetime returns the retention or the TTL of an operator in microseconds, or 0.
func lifetime(op *plan.Op) int64 {
	if op.Retain != nil {
		return op.Retain.Retention
	}
	return op.TTL.Duration
}

// inputsFit reports whether the inputs have the same rows as before. Without same, an input may differ if it retracts no row, because a
// retraction would otherwise not find what the old plan had inserted.
func inputsFit(n, old *node, same bool) bool {
	for i, in := range n.inputs {
		was := old.inputs[i]
		if in.rows.id() != was.rows.id() && (same || !in.appends || !was.appends) {
			return false
		}
	}
	return true
}

// groupsFit is inputsFit for a grouping. With same, a new condition on the keys may also remove some of the old groups.
func (m *matcher) groupsFit(n *node, found *match, same bool) bool {
	old, a := found.old, grouping(n.op).Aggregate
	switch {
	case !same:
		return a.AppendOnly || n.op.Kind == plan.OpDistinct && inputsFit(n, old, false)
	case n.rows.id() == old.rows.id():
		return true
	case m.Continue || n.op.HasTTL() || a.Panes != nil || a.Session != nil:
		return false
	}
	found.groups = derive(relation{rows: old.rows, cols: old.cols[:len(a.Keys)]}, relation{rows: n.rows, cols: n.cols}, 1, nil)
	return found.groups != nil
}

// tryGrouping completes the match of a grouping, and gives its columns the IDs of those that they continue.
func (m *matcher) tryGrouping(n *node, found *match) bool {
	old := found.old
	was, is := grouping(old.op), grouping(n.op)
	if !aggregate.HasAllGroups(was.Aggregate) && !reflect.DeepEqual(was.Aggregate.Expire, is.Aggregate.Expire) {
		return false
	}
	place, ok := m.pairKeys(n, found)
	if !ok || !m.pairAggregates(n, found) {
		return false
	}
	converted, a := *is, *is.Aggregate
	converted.Aggregate, a.Aggs, a.Packed = &a, found.aggregates, was.Aggregate.Packed
	if _, err := aggregate.NewConversion(was, &converted, found.aggs); err != nil || !valuesFit(n, found) {
		return false
	}
	keys := len(a.Keys)
	for c, t := range n.cols {
		switch {
		case c < keys && t.typ != old.cols[c].typ:
			*t = *castOf(old.cols[c], t.typ)
			t.was = old.cols[c]
		case c < keys:
			t.id = old.cols[c].id
		case found.aggs[c-keys] < 0:
			t.countsRows = t.countsRows && countsRows(a.Aggs[c-keys])
			t.isNull = m.Continue && isWindowed(&a) && !countsRows(a.Aggs[c-keys])
		case was.Aggregate.Aggs[found.aggs[c-keys]].Func == a.Aggs[c-keys].Func:
			if from := old.cols[keys+found.aggs[c-keys]]; from.typ == t.typ {
				t.id, t.countsRows = from.id, from.countsRows
			} else if aggregate.ResultIsCast(a.Aggs[c-keys]) {
				*t = *castOf(from, t.typ)
			}
		}
	}
	n.place = place
	return true
}

func isWindowed(a *plan.Aggregate) bool { return a.Expire != nil || a.Panes != nil || a.Session != nil }

// oldColumnByName returns the column of old that is shown under the same name as a column of n, or -1.
func (m *matcher) oldColumnByName(n *node, column int, old *node) int {
	if t := m.oldByName[position{n.stage, n.index, column}]; t != nil && t.of == old {
		return t.column
	}
	return -1
}

// pairKeys reports whether a grouping has the old keys, in the same order and partitions. It returns the placement in terms of the old keys.
func (m *matcher) pairKeys(n *node, found *match) (placement, bool) {
	old, a := found.old, grouping(n.op).Aggregate
	place := placement{n.place.kind, slices.Clone(n.place.keys)}
	for k, key := range n.cols[:len(a.Keys)] {
		if key.id == old.cols[k].id {
			continue
		}
		if a.AppendOnly && key.wasKey(old.cols[k]) { // the placement decides whether its groups stay in their partitions
			found.changed = true
			continue
		}
		// Windows of another size would be merged with the old ones that happen to begin at the same time. A STRUCT may have other fields.
		if !m.Continue || !a.AppendOnly || key.typ.IsInstant() || key.typ.Elem() == record.Row || key.typ != old.cols[k].typ || m.oldColumnByName(n, k, old) != k {
			return place, false
		}
		if at := indexOf(place.keys, key); at >= 0 {
			place.keys[at] = old.cols[k]
		}
		found.changed = true
	}
	return place, place.id() == old.place.id()
}

// pairAggregates decides for each aggregate whether it continues an old one, is backfilled, or starts empty.
func (m *matcher) pairAggregates(n *node, found *match) bool {
	op := grouping(n.op)
	was, a := grouping(found.old.op).Aggregate.Aggs, op.Aggregate
	cohort := 1
	for _, g := range was {
		cohort = max(cohort, g.Cohort+1)
	}
	found.aggregates = slices.Clone(a.Aggs)
	for i := range found.aggregates {
		g, from := &found.aggregates[i], m.sourceOf(n, i, found.old)
		found.aggs = append(found.aggs, from)
		switch {
		case from >= 0 && n.states[i] != found.old.states[from] && n.cols[len(a.Keys)+i].typ.Elem() == record.Row: // it may have other fields
			return false
		case from >= 0:
			g.Cohort, g.NullUntilRow = was[from].Cohort, was[from].NullUntilRow
			found.changed = found.changed || n.states[i] != found.old.states[from]
		case countsRows(*g) && !(m.Continue && m.shown[position{n.stage, n.index, len(a.Keys) + i}]): // a condition applies to the whole group
		case m.Continue:
			if !a.AppendOnly && (!n.empty[i] || isWindowed(a)) || m.Retyped { // it would get retractions of rows that it has never seen
				return false
			}
			g.Cohort, g.NullUntilRow, found.changed = cohort, isWindowed(a) && hasResultWithoutRows(g.Func), true
		case !aggregate.CanReplay(grouping(found.old.op)) || op.HasTTL():
			return false
		default:
			if found.fill = append(found.fill, i); g.KeepsValues() || g.Split {
				g.Cohort = cohort // its values are not those of another aggregate over the same argument
			}
		}
	}
	// Aggregates of one cohort share their state if they have the same input.
	for i, from := range found.aggs {
		for j, other := range found.aggs {
			if from >= 0 && other >= 0 && n.states[i] == n.states[j] && found.aggregates[i].Cohort == found.aggregates[j].Cohort &&
				n.states[i] != found.old.states[from] && found.old.states[from] != found.old.states[other] {
				found.aggregates[i].Cohort = cohort + 1 + from
			}
		}
	}
	// If every aggregate is backfilled, the old state would only add groups without values.
	return len(found.fill) < len(a.Aggs) || len(a.Aggs) == 0 || len(was) == 0
}

// sourceOf returns the old aggregate that aggregate i of a grouping continues, or -1.
func (m *matcher) sourceOf(n *node, i int, old *node) int {
	a, was := grouping(n.op).Aggregate, grouping(old.op).Aggregate.Aggs
	g, keys := a.Aggs[i], len(a.Keys)
	if at := m.oldColumnByName(n, keys+i, old) - keys; at >= 0 && m.sameFunction(was[at], g) &&
		(m.Continue && a.AppendOnly || old.states[at] == n.states[i]) {
		return at
	}
	related := -1 // such as sum for avg
	for at, state := range old.states {
		switch {
		case state != n.states[i]:
		case was[at].Func == g.Func:
			return at
		case !m.Continue && was[at].Cohort == 0:
			related = at
		}
	}
	return related
}

// sameFunction reports whether two aggregates differ only in their input. aggregate.NewConversion rejects the types that it cannot convert.
func (m *matcher) sameFunction(was, is plan.Agg) bool {
	if m.Retyped && !is.KeepsValues() && !is.Split && isBasic(is.Func) {
		was.Type, was.ArgType = is.Type, is.ArgType
	}
	return digest(shapeOf(was)) == digest(shapeOf(is))
}

// isBasic reports whether a function is count, sum, avg, min or max of one argument. These ignore NULL.
func isBasic(f plan.AggFunc) bool {
	return slices.Contains([]plan.AggFunc{plan.AggCount, plan.AggSum, plan.AggAvg, plan.AggMin, plan.AggMax}, f)
}

// hasResultWithoutRows reports whether a function may return another value than NULL for no rows.
func hasResultWithoutRows(f plan.AggFunc) bool {
	return slices.Contains([]plan.AggFunc{plan.AggCountStar, plan.AggCount, plan.AggApproxCountDistinct, plan.AggRegrCount, plan.AggUser}, f)
}
