package lineage

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// flow is the rows of an operator that come from the followed records.
type flow struct {
	rel *tree.Rel // the operator, or a copy with more columns
	// selection finds those rows. Each of its rows has one more value, which is the number of its record.
	selection
}

// numberOf returns the record that a row of a flow comes from.
func numberOf(r row) int { return int(r[len(r)-1].Int) }

// ascent follows records through one view.
type ascent struct {
	*view
	fates  *fates
	shared map[*tree.SharedDef][]flow
}

// stored returns the rows of a view that come from the followed records, as values of all its columns followed by the record's number.
func (f *fates) stored(v *view) ([]row, error) {
	if rows, done := f.reached[v]; done {
		return rows, nil
	}
	a := ascent{v, f, map[*tree.SharedDef][]flow{}}
	v.warnOfHiddenRows()
	flows, err := a.follow(v.root)
	var out []row
	identity := v.identity()
	for i := 0; i < len(flows) && err == nil; i++ {
		var computed flow
		var rows []row
		if computed, err = a.restart(flows[i], pick(v.outs, identity), v.stored, pick(v.storedCols, identity)); err == nil {
			rows, err = a.values(computed, v.storedCols)
		}
		for _, n := range missing(computed.rows, rows) {
			f.add(n, a.notStored(n))
		}
		out = append(out, rows...)
	}
	f.reached[v] = out
	return out, err
}

// follow returns the flows of the records through r, and notes the steps below and at r that drop some of them.
func (a ascent) follow(r *tree.Rel) (out []flow, err error) {
	switch {
	case !a.hasInput(r):
		return nil, nil
	case r.Kind == tree.RelScan:
		return a.scan(r)
	case r.Kind == tree.RelShared:
		return a.use(r)
	case r.Kind == tree.RelRecursive:
		return nil, a.abandon(r)
	}
	for i, in := range r.In {
		flows, err := a.follow(in)
		if err != nil {
			return nil, err
		}
		for _, below := range flows {
			above, err := a.step(edge{r, i}, below)
			if err != nil {
				return nil, err
			}
			if len(above.rows) > 0 {
				out = append(out, above)
			}
		}
	}
	return out, nil
}

// scan starts a flow at the followed records, or at the rows that they have reached in another view.
func (a ascent) scan(r *tree.Rel) (_ []flow, err error) {
	in, origin := a.inputs.Of(r).Object, a.s.origin
	f := flow{rel: r}
	switch below := a.s.views[in.ID]; {
	case in.ID == origin.obj.ID:
		var positions []int
		for i, name := range origin.names {
			if at := slices.Index(r.Scan.Names, name); at >= 0 { // the view's text does not see columns that were added later
				f.cols, positions = append(f.cols, r.Scan.Cols[at]), append(positions, i)
			}
		}
		for _, values := range a.fates.records {
			f.rows = append(f.rows, append(pick(values, positions), values[len(values)-1]))
		}
	case below != nil && below.reads(below.root, origin.obj.ID):
		f.cols = r.Scan.Cols[:len(below.storedCols)]
		f.rows, err = a.fates.stored(below)
	}
	if err == nil && r.Scan.Drop && len(f.rows) > 0 {
		f, err = a.survivors(f, nil, a.dropped(stepLateness, "its event time was behind the watermark when it arrived"))
	}
	if err != nil || len(f.rows) == 0 {
		return nil, err
	}
	return []flow{f}, nil
}

// abandon ends the flows at the scans of a recursive query, whose parts cannot run by themselves.
func (a ascent) abandon(recursion *tree.Rel) (err error) {
	a.each(recursion, func(r *tree.Rel) {
		var flows []flow
		if a.inputs.Of(r) != nil && err == nil {
			flows, err = a.scan(r)
		}
		for _, f := range flows {
			a.dropAll(f, fate{outcomeUnknown, a.obj.Name, stepRecursion, "it reaches a recursive query, through which records cannot be followed"})
		}
	})
	return err
}

// use continues the flows of a shared query at one of its uses.
func (a ascent) use(r *tree.Rel) (out []flow, err error) {
	def := r.Shared.Def
	flows, done := a.shared[def]
	if !done {
		if flows, err = a.follow(def.Rel); err != nil {
			return nil, err
		}
		a.shared[def] = flows
	}
	to := a.groupIdentity(r)
	from := selection{cols: to}.mapped(r.Shared.Cols, def.Cols).cols
	for _, f := range flows {
		if f, err = a.restart(f, from, r, to); err != nil {
			return nil, err
		}
		out = append(out, f)
	}
	return out, nil
}

// step continues a flow through one operator.
func (a ascent) step(e edge, f flow) (flow, error) {
	r := e.rel
	switch r.Kind {
	case tree.RelAggregate, tree.RelDistinct:
		return a.restart(f, keysOf(r), r, keysOf(r))
	case tree.RelSetOp:
		if e.input == 1 && r.Branches.Kind != syntax.SetIntersect {
			return a.dropAll(f, a.dropped(stepSetOperation, "rows on the right side of EXCEPT only remove other rows")), nil
		}
		f, err := a.restart(f, r.Branches.From[e.input], r, r.Branches.Cols)
		if err != nil {
			return f, err
		}
		return a.survivors(f, nil, a.setOperationFate(r))
	case tree.RelMatch:
		return a.matches(r, f)
	case tree.RelJoin:
		if e.input == 1 && tree.LeftOnly(r.Join) {
			return a.subquery(r, f)
		}
	}
	below := f
	if e.optional() {
		var mark int
		f.rel, mark = a.marked(f.rel)
		f.cols, f.rows = append([]int{mark}, f.cols...), slices.Clone(f.rows)
		for i, values := range f.rows {
			f.rows[i] = append(row{tree.Boolean(true, 0).Value}, values...)
		}
	}
	f.rel, f.cols = a.lift(e, f.rel, f.cols)
	general, drops := a.fateAt(e)
	if !drops {
		return f, nil
	}
	return a.survivors(f, func(numbers []int) (map[int]fate, error) { return a.explain(e, below.of(numbers), general) }, general)
}

// subquery continues a flow from the right side of a semi or anti join.
func (a ascent) subquery(r *tree.Rel, f flow) (flow, error) {
	if r.Join != plan.JoinSemi {
		return a.dropAll(f, a.dropped(stepJoin, "rows of a NOT EXISTS or NOT IN subquery only exclude other rows")), nil
	}
	pairs, ids := f, namedColumns(r.Preds, r.In[0])
	pairs.rel = tree.Join(plan.JoinInner, r.In[0], f.rel, r.Preds...)
	above, err := a.restart(pairs, ids, r, ids)
	for _, n := range missing(f.rows, above.rows) {
		a.fates.add(n, a.noPartner(edge{r, 1}))
	}
	return above, err
}

// matches continues a flow at the matches of a pattern that its rows are a part of.
func (a ascent) matches(r *tree.Rel, f flow) (flow, error) {
	m, keys := r.Match, len(r.Match.Keys)
	f.rel = a.inTime(m, f.rel)
	inTime, err := a.values(f, append(slices.Clone(m.Keys), m.Order[0].ID))
	for _, n := range missing(f.rows, inTime) {
		a.fates.add(n, a.dropped(stepLateness, "its event time was behind the watermark when it arrived"))
	}
	if err != nil || len(inTime) == 0 {
		return flow{}, err
	}
	above := flow{rel: r, selection: selection{cols: a.groupIdentity(r)}}
	all, err := a.distinct(a.apply(r, selection{cols: slices.Concat(m.Keys, []int{0}), rows: inTime}.only(m.Keys)), above.cols)
	byKey := map[string][]row{}
	for _, match := range all {
		byKey[match[:keys].key()] = append(byKey[match[:keys].key()], match)
	}
	for _, values := range inTime {
		for _, match := range byKey[values[:keys].key()] {
			if time := values[keys]; !time.Null && match[keys].Int <= time.Int && time.Int <= match[keys+1].Int {
				above.rows = append(above.rows, append(slices.Clip(match), values[keys+1]))
			}
		}
	}
	for _, n := range missing(inTime, above.rows) {
		a.fates.add(n, a.dropped(stepPattern, "it is not a part of a match of MATCH_RECOGNIZE so far"))
	}
	return above, err
}

// values returns the distinct values of some columns of a flow's rows, each followed by the number of its record.
func (a ascent) values(f flow, ids []int) ([]row, error) {
	if len(f.rows) == 0 {
		return nil, nil
	}
	values, equal := a.view.values(f.selection)
	narrow := selection{cols: append(slices.Clip(f.cols), 0), rows: f.rows}.only(f.cols)
	r, _ := a.narrowed(f.rel, narrow)
	return a.distinct(tree.Join(plan.JoinInner, r, values, equal...), append(slices.Clip(ids), values.Values.Cols[len(f.cols)]))
}

// restart returns the flow through r of the rows whose columns to have the values that f has in the columns from.
func (a ascent) restart(f flow, from []int, r *tree.Rel, to []int) (flow, error) {
	rows, err := a.values(f, from)
	return flow{r, selection{cols: to, rows: rows}}, err
}

// survivors returns the part of a flow whose records still have rows. The others get the fate that explain finds for them, or else the general one.
func (a ascent) survivors(f flow, explain func(numbers []int) (map[int]fate, error), general fate) (flow, error) {
	alive, err := a.values(f, nil)
	lost := missing(f.rows, alive)
	var explained map[int]fate
	if err == nil && len(lost) > 0 && explain != nil {
		explained, err = explain(lost)
	}
	for _, n := range lost {
		if own, ok := explained[n]; ok {
			a.fates.add(n, own)
		} else {
			a.fates.add(n, general)
		}
	}
	return f.of(missing(alive, nil)), err
}

func (a ascent) dropAll(f flow, reason fate) flow {
	for _, n := range missing(f.rows, nil) {
		a.fates.add(n, reason)
	}
	return flow{}
}

// of returns the part of a flow that comes from some records, whose numbers are sorted.
func (f flow) of(numbers []int) flow {
	f.rows = slices.DeleteFunc(slices.Clone(f.rows), func(r row) bool {
		_, found := slices.BinarySearch(numbers, numberOf(r))
		return !found
	})
	return f
}

// missing returns the sorted numbers of the records that have rows before a step, and none after it.
func missing(before, after []row) (numbers []int) {
	seen := map[int]bool{}
	for _, r := range after {
		seen[numberOf(r)] = true
	}
	for _, r := range before {
		if n := numberOf(r); !seen[n] {
			seen[n], numbers = true, append(numbers, n)
		}
	}
	slices.Sort(numbers)
	return numbers
}

func numberValue(n int) record.Value { return record.Value{Type: record.BigInt, Int: int64(n)} }
