package planner

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/tree"
)

// joinPlan is a join while it is planned.
type joinPlan struct {
	kind        plan.JoinKind
	left, right *stream
	keys        [2][]int // columns of each side that are equal, pair by pair
	residual    []*tree.Node
	nulls       bool          // NULL is equal to NULL among the keys
	while       [2]*tree.Node // see plan.Join's LeftWhile; nil: there is none
	need        [2]tree.IDSet
	stamps      []tree.Stamp // by side, if the join has a TTL
	method      plan.JoinMethod
	temporal    bool
}

// joinKeys splits a join's conditions into equalities between the sides and the rest. Sides of equalities that are no
// columns become some, of the side's relation.
func (p *planner) joinKeys(r *tree.Rel, preds []*tree.Node) (*joinPlan, [2]*tree.Rel) {
	j := &joinPlan{kind: r.Join, method: r.Method, temporal: r.Kind == tree.RelTemporal}
	sides := [2]*tree.Rel{r.In[0], r.In[1]}
	have := [2]tree.IDSet{tree.SetOf(sides[0].Outs()), tree.SetOf(sides[1].Outs())}
	for _, n := range preds {
		if n.Kind != plan.ExprCall || n.Func != "eq" || n.Args[0].Type == record.JSONB {
			j.residual = append(j.residual, n)
			continue
		}
		a, b := n.Args[0], n.Args[1]
		if have[1].Within(a) && have[0].Within(b) {
			a, b = b, a
		}
		if !have[0].Within(a) || !have[1].Within(b) || !have[0].Touches(a) || !have[1].Touches(b) {
			j.residual = append(j.residual, n)
			continue
		}
		for i, side := range []*tree.Node{a, b} {
			id := side.Col
			if side.Kind != plan.ExprCol {
				id = p.a.NewColumn(p.a.Text(side), side.Type)
				sides[i] = tree.Extend(sides[i], tree.Item{ID: id, Node: side})
			}
			j.keys[i] = append(j.keys[i], id)
		}
	}
	return j, sides
}

// needs notes which columns side i must have: those of need, its keys, and what the other conditions name of it.
func (j *joinPlan) needs(i int, side *tree.Rel, need tree.IDSet) {
	mine, all := tree.SetOf(side.Outs()), tree.IDSet{}
	if i == 0 || !tree.LeftOnly(j.kind) {
		all = maps.Clone(need)
	}
	for _, n := range j.residual {
		all.AddNode(n)
	}
	maps.DeleteFunc(all, func(id int, _ bool) bool { return !mine[id] })
	all.AddAll(j.keys[i])
	j.need[i] = all
}

// join plans a join of two relations.
func (p *planner) join(r *tree.Rel, need tree.IDSet) *stream {
	preds, key := r.Preds, (*tree.Node)(nil)
	if r.Join == plan.JoinNotIn { // its first condition is what NOT IN compares; the others say which rows it compares with
		preds, key = r.Preds[1:], r.Preds[0]
	}
	var j *joinPlan
	var sides [2]*tree.Rel
	if key != nil {
		j, sides = p.joinKeys(r, []*tree.Node{key})
		j.residual = append(j.residual, preds...)
		if len(j.keys[0]) != 1 {
			return p.notInConstant(r, key, preds, need)
		}
	} else {
		j, sides = p.boundKeys(r)
		sides = p.meetNulls(j, sides)
		p.dropTold(j)
	}
	leftExpire, rightExpire := p.a.joinExpiry(r, p.a.AppendOnly(r.In[0]), p.a.AppendOnly(r.In[1]))
	if r.TTL != nil {
		j.stamps = r.TTL.Stamps
		leftExpire, rightExpire = p.a.ttlExpiry(r)
	} else if p.live && (leftExpire == nil || rightExpire == nil) {
		if left, right := p.a.viewExpiry(r); left != nil {
			leftExpire, rightExpire = left, right
		}
	}
	for i, side := range sides {
		j.needs(i, side, need)
		if j.stamps != nil {
			j.need[i].AddAll(j.stamps[i].IDs())
		}
		j.need[i].AddAll(p.expiryColumns(i, leftExpire, rightExpire))
	}
	if p.swapped(r, j, sides) {
		sides[0], sides[1] = sides[1], sides[0]
		j.need[0], j.need[1] = j.need[1], j.need[0]
		j.keys[0], j.keys[1] = j.keys[1], j.keys[0]
		j.while[0], j.while[1] = j.while[1], j.while[0]
		leftExpire, rightExpire, j.method = rightExpire, leftExpire, plan.JoinMethod{}
	}
	for i, side := range sides {
		if i > 0 || !p.broadcast(j, sides) && !j.method.Broadcast {
			p.prefer(side, j.keys[i])
		}
	}
	j.left, j.right = p.build(sides[0], j.need[0]), p.build(sides[1], j.need[1])
	p.place(j, sides)
	return p.joined(j, leftExpire, rightExpire).probing(j, sides[1])
}

// expiryColumns returns the columns of one side that a join reads to discard rows.
func (p *planner) expiryColumns(side int, left, right *expiry) (ids []int) {
	both := [2]*expiry{left, right}
	if e := both[side]; e != nil && p.live {
		ids = append(ids, e.col)
	}
	if e := both[1-side]; e != nil && e.late != nil {
		ids = append(ids, e.late.col)
	}
	return ids
}

// meetNulls makes x IS NOT DISTINCT FROM y the keys of a join without others, and returns its sides.
func (p *planner) meetNulls(j *joinPlan, sides [2]*tree.Rel) [2]*tree.Rel {
	if len(j.keys[0]) > 0 || j.while != [2]*tree.Node{} {
		return sides
	}
	var rest []*tree.Node
	for _, n := range j.residual {
		if n.Kind == plan.ExprNot && n.Args[0].Kind == plan.ExprCall && n.Args[0].Func == "distinct" {
			equal := tree.Call("eq", record.Boolean, n.Pos, n.Args[0].Args...)
			if one, by := p.joinKeys(&tree.Rel{In: sides[:]}, []*tree.Node{equal}); len(one.keys[0]) > 0 {
				j.nulls, sides = true, by
				for i := range j.keys {
					j.keys[i] = append(j.keys[i], one.keys[i]...)
				}
				continue
			}
		}
		rest = append(rest, n)
	}
	j.residual = rest
	return sides
}

// dropTold takes the ends of windows out of the keys where their starts are keys too, and both sides' windows have the same fixed size: they are equal then. Each key
// costs its bytes wherever a row is hashed, sent and stored.
func (p *planner) dropTold(j *joinPlan) {
	for k := len(j.keys[0]) - 1; k >= 0; k-- {
		one, other := p.a.Cols.Of(j.keys[0][k]).Window, p.a.Cols.Of(j.keys[1][k]).Window
		if one == nil || other == nil || !one.End || !other.End || one.Size == 0 || one.Size != other.Size {
			continue
		}
		if at := slices.Index(j.keys[0], one.Twin); at >= 0 && j.keys[1][at] == other.Twin {
			for i := range j.keys {
				j.keys[i] = slices.Delete(slices.Clone(j.keys[i]), k, k+1)
			}
		}
	}
}

// prefer asks a grouping under r to move its rows by the keys of a join above it, if it groups by all of them: they would
// have to move again otherwise.
func (p *planner) prefer(r *tree.Rel, keys []int) {
	for {
		switch {
		case r.Kind == tree.RelFilter || r.Kind == tree.RelExtend || r.Kind == tree.RelEmit:
			r = r.In[0]
			continue
		case r.Kind == tree.RelShared && p.shares[r.Shared.Def] == nil:
			mine := make([]int, len(keys))
			for i, k := range keys {
				at := slices.Index(r.Shared.Cols, k)
				if at < 0 {
					return
				}
				mine[i] = r.Shared.Def.Cols[at]
			}
			r, keys = r.Shared.Def.Rel, mine
			continue
		}
		break
	}
	if r.Kind == tree.RelAggregate && len(keys) > 0 && tree.SetOf(r.Agg.Keys).HasAll(keys) {
		p.by[r] = tree.Unique(keys)
	}
}

// swapped tells whether a join should have its sides the other way around, so that the small one is to the right, where it
// can be broadcast.
func (p *planner) swapped(r *tree.Rel, j *joinPlan, sides [2]*tree.Rel) bool {
	return p.live && r.Join == plan.JoinInner && (len(j.keys[0]) == 0 && small(sides[0]) && !small(sides[1]) || p.perWindow(sides[0]) && !p.perWindow(sides[1]))
}

// small tells whether r has few rows at all times: as many as the statement says.
func small(r *tree.Rel) bool {
	if r.Few {
		return true
	}
	switch r.Kind {
	case tree.RelValues:
		return true
	case tree.RelAggregate:
		return r.Agg.Global
	case tree.RelTopN:
		return len(r.Top.Keys) == 0 && r.Top.Limit >= 0 && r.Top.Limit <= 1000 || small(r.In[0])
	case tree.RelShared:
		return small(r.Shared.Def.Rel)
	case tree.RelJoin:
		return small(r.In[0]) && (tree.LeftOnly(r.Join) || small(r.In[1]))
	case tree.RelScan, tree.RelExpand:
		return false
	}
	for _, in := range r.In {
		if !small(in) {
			return false
		}
	}
	return true
}

// place brings the sides of a join into one stage, so that rows that may match meet.
func (p *planner) place(j *joinPlan, sides [2]*tree.Rel) {
	for i, s := range []*stream{j.left, j.right} {
		p.settle(s, j.need[i], j.keys[i]...)
	}
	switch {
	case !p.live:
		p.gather(j.left, j.need[0])
		p.gather(j.right, j.need[1])
	case j.left.dist.kind == distSingle && j.right.dist.kind == distSingle:
		p.stateful(j.left, j.need[0])
		p.stateful(j.right, j.need[1])
	case j.kind == plan.JoinNotIn, p.broadcast(j, sides):
		p.stateful(j.left, j.need[0])
		p.toAll(j.right, j.need[1])
	case j.method.Broadcast && (j.left.dist.kind != distHash || j.temporal || !p.a.joins.losesInput):
		p.asInput(j.left, j.need[0])
		p.toAll(j.right, j.need[1])
	case len(j.keys[0]) == 0:
		p.together(j.left, j.need[0], nil)
		p.together(j.right, j.need[1], nil)
	default:
		if p.meet(j); j.method.Probe {
			p.asInput(j.left, j.need[0])
		}
	}
	p.merge(j.left, j.right)
}

// broadcast tells whether the right side goes to all partitions, and the rows of the left one stay where they are: where it is small and
// all would meet in one partition otherwise, or those of one window, which come at one time.
func (p *planner) broadcast(j *joinPlan, sides [2]*tree.Rel) bool {
	if j.kind == plan.JoinRight || j.kind == plan.JoinFull {
		return false
	}
	return len(j.keys[0]) == 0 && small(sides[1]) || p.perWindow(sides[1]) && !p.perWindow(sides[0])
}

// meet moves the side of a join that isn't where the other's equal keys are, or both.
func (p *planner) meet(j *joinPlan) {
	sides := [2]*stream{j.left, j.right}
	order := [2]int{0, 1}
	if (sides[0].dist.kind != distHash || j.method.Probe) && sides[1].dist.kind == distHash { // rows can be looked up only if they stay
		order = [2]int{1, 0}
	}
	// A side that is hashed by some of its keys stays, and the other one moves to it.
	for _, i := range order {
		by, ok := sides[i].placedAt(j.keys[i])
		if !ok {
			continue
		}
		p.stateful(sides[i], j.need[i])
		other := 1 - i
		theirs := make([]int, len(by))
		for k, b := range by {
			theirs[k] = j.keys[other][b]
		}
		if at, ok := sides[other].placedAt(j.keys[other]); ok && slices.Equal(at, by) {
			p.stateful(sides[other], j.need[other])
			return
		}
		p.narrow(sides[other], j.need[other])
		p.move(sides[other], plan.Exchange{Key: sides[other].positions(theirs)})
		sides[other].dist = hashed(theirs)
		return
	}
	for i, s := range sides {
		p.narrow(s, j.need[i])
		p.move(s, plan.Exchange{Key: s.positions(j.keys[i])})
		s.dist = hashed(j.keys[i])
	}
}

// joined appends the join itself.
func (p *planner) joined(j *joinPlan, leftExpire, rightExpire *expiry) *stream {
	l, r := j.left, j.right
	// Both sides get the columns that they need, and no others, before positions are taken: each column is stored with its row.
	for i, s := range []*stream{l, r} {
		p.settle(s, j.need[i], slices.Concat(j.keys[i], p.expiryColumns(i, leftExpire, rightExpire))...)
		p.narrow(s, j.need[i])
	}
	op := &plan.Join{
		Kind: j.kind, LeftKeys: l.positions(j.keys[0]), RightKeys: r.positions(j.keys[1]),
		NullsEqual: j.nulls, LeftAppendOnly: l.appendOnly, RightAppendOnly: r.appendOnly, LeftUnique: l.unique(p.a.told(j.keys[0])), RightUnique: r.unique(p.a.told(j.keys[1])),
		Dense: p.a.joins != nil && j.kind != plan.JoinNotIn, // joins are planned by their costs only if all nodes know this encoding
	}
	if p.live && leftExpire != nil {
		op.LeftExpire, op.Chained = &plan.Expire{Col: l.pos[leftExpire.col], Delay: leftExpire.delay}, leftExpire.chained
	}
	if p.live && rightExpire != nil {
		op.RightExpire = &plan.Expire{Col: r.pos[rightExpire.col], Delay: rightExpire.delay}
	}
	if leftExpire != nil && leftExpire.late != nil {
		op.LeftLate = &plan.Expire{Col: l.pos[rightExpire.late.col], Delay: rightExpire.late.slack}
		op.RightLate = &plan.Expire{Col: r.pos[leftExpire.late.col], Delay: leftExpire.late.slack}
	}
	width := len(l.schema())
	both := maps.Clone(l.pos)
	for id, at := range r.pos {
		both[id] = width + at
	}
	op.Residual = conjunction(j.residual, both)
	for i, to := range []**plan.Expr{&op.LeftWhile, &op.RightWhile} {
		if n := j.while[i]; n != nil {
			*to = conjunction([]*tree.Node{n}, both)
		}
	}
	out := &stream{st: l.st, op: l.op, pos: l.pos, virt: map[int]*tree.Node{}, dist: l.dist}
	schema := l.schema()
	if !tree.LeftOnly(j.kind) {
		out.pos = both
		schema = append(slices.Clone(schema), r.schema()...)
	}
	out.keys = p.uniqueKeys(j)
	out.dist = j.distribution()
	out.appendOnly = !p.live || l.appendOnly && r.appendOnly && (j.kind == plan.JoinInner || j.kind == plan.JoinSemi)
	p.add(out, plan.Op{Kind: plan.OpJoin, Schema: schema, Join: op}, r.op)
	if j.stamps != nil {
		out.st.ops[out.op].TTL = p.ttlOf([]*stream{l, r}, j.stamps)
	}
	return out
}

func conjunction(preds []*tree.Node, pos map[int]int) *plan.Expr {
	if len(preds) == 0 {
		return nil
	}
	n := preds[0]
	if len(preds) > 1 {
		n = tree.New(plan.ExprAnd, record.Boolean, n.Pos, preds...)
	}
	e := n.Expr(pos)
	return &e
}

// unique tells whether no two rows have the same values of ids.
func (s *stream) unique(ids []int) bool {
	have := tree.SetOf(ids)
	return slices.ContainsFunc(s.keys, have.HasAll)
}

// uniqueKeys returns the sets of columns that identify a row of the join.
func (p *planner) uniqueKeys(j *joinPlan) [][]int {
	var out [][]int
	left, right := p.a.told(j.keys[0]), p.a.told(j.keys[1])
	switch {
	case tree.LeftOnly(j.kind):
		return j.left.keys
	case j.right.unique(right) && (j.kind == plan.JoinInner || j.kind == plan.JoinLeft):
		out = append(out, j.left.keys...)
	}
	if j.left.unique(left) && (j.kind == plan.JoinInner || j.kind == plan.JoinRight) {
		out = append(out, j.right.keys...)
	}
	if len(out) == 0 && j.kind != plan.JoinFull { // a NULL key of the padded side would be one of many
		for _, l := range j.left.keys {
			for _, r := range j.right.keys {
				if j.kind == plan.JoinInner {
					out = append(out, append(slices.Clone(l), r...))
				}
			}
		}
	}
	return out
}

// distribution returns where the join's rows are: those without a match have NULLs on the other side.
func (j *joinPlan) distribution() distribution {
	d := j.left.dist
	switch {
	case j.right.dist.kind == distSingle && d.kind == distSingle:
		return d
	case tree.LeftOnly(j.kind) || j.kind == plan.JoinLeft || d.kind != distHash && j.kind == plan.JoinInner:
		return d
	case j.kind == plan.JoinRight:
		return j.right.dist
	case j.kind == plan.JoinFull:
		return distribution{}
	}
	if j.right.dist.kind != distHash || len(j.right.dist.cols) != len(d.cols) {
		return d
	}
	out := distribution{kind: distHash}
	for i := range d.cols {
		out.cols = append(out.cols, append(slices.Clone(d.cols[i]), j.right.dist.cols[i]...))
	}
	return out
}

// notInConstant is x NOT IN (...) where a side is no column of its relation, such as 5 NOT IN (SELECT ...): it is
// made one.
func (p *planner) notInConstant(r *tree.Rel, key *tree.Node, preds []*tree.Node, need tree.IDSet) *stream {
	left := tree.SetOf(r.In[0].Outs())
	a, b := key.Args[0], key.Args[1]
	if tree.SetOf(r.In[1].Outs()).Within(a) && !left.Touches(a) && left.Within(b) && left.Touches(b) {
		a, b = b, a
	}
	l, m := p.a.NewColumn(p.a.Text(a), a.Type), p.a.NewColumn(p.a.Text(b), b.Type)
	again := *r
	again.In = []*tree.Rel{tree.Extend(r.In[0], tree.Item{ID: l, Node: a}), tree.Extend(r.In[1], tree.Item{ID: m, Node: b})}
	again.Preds = append([]*tree.Node{tree.Call("eq", record.Boolean, key.Pos, tree.Column(l, a.Type, a.Pos), tree.Column(m, b.Type, b.Pos))}, preds...)
	if !tree.SetOf(r.In[0].Outs()).Within(a) || !tree.SetOf(r.In[1].Outs()).Within(b) { // no row may be equal, or unknown to be
		again = *r
		again.Join, again.Preds = plan.JoinAnti, append(slices.Clone(preds), tree.New(plan.ExprCoal, record.Boolean, key.Pos, key, tree.Boolean(true, key.Pos)))
	}
	return p.join(&again, need)
}

// temporal joins each row of an append-only relation with what matches it then.
func (p *planner) temporal(r *tree.Rel, need tree.IDSet) *stream {
	t, until := r.Temporal, 0
	j, sides := p.joinKeys(r, r.Preds)
	if mark, ok := p.a.versionsExpire(r); ok {
		until = p.a.NewColumn("until", record.TimestampTZ)
		time := p.a.ColumnNode(t.LeftTime, 0)
		if time.Type != record.TimestampTZ {
			time = tree.New(plan.ExprCast, record.TimestampTZ, 0, time)
		}
		sides[0] = tree.Extend(sides[0], tree.Item{ID: until, Node: tree.Call("greatest", record.TimestampTZ, 0, time, p.a.ColumnNode(mark, 0))})
		need = withKeys(need, []int{until})
	}
	for i, side := range sides {
		j.needs(i, side, need)
	}
	// The times decide which version of a row counts, whether or not anything above names them.
	if t.ByTime {
		j.need[0][t.LeftTime], j.need[1][t.RightTime] = true, true
	}
	j.left, j.right = p.build(sides[0], j.need[0]), p.build(sides[1], j.need[1])
	p.completeFirst(j.right)
	p.place(j, sides)
	for i, s := range []*stream{j.left, j.right} {
		p.settle(s, j.need[i], j.keys[i]...)
		p.narrow(s, j.need[i])
	}
	l, m := j.left, j.right
	op := &plan.TemporalJoin{LeftKeys: l.positions(j.keys[0]), RightKeys: m.positions(j.keys[1]), Outer: t.Outer, LeftTime: -1, RightTime: -1, Appended: true}
	if t.ByTime {
		op.LeftTime, op.RightTime = l.pos[t.LeftTime], m.pos[t.RightTime]
	}
	if until != 0 {
		if op.Until = l.at(until) + 1; p.live {
			op.Expire = &plan.Expire{Col: op.RightTime}
		}
	}
	width := len(l.schema())
	both := maps.Clone(l.pos)
	for id, at := range m.pos {
		both[id] = width + at
	}
	op.Residual = conjunction(j.residual, both)
	schema := append(slices.Clone(l.schema()), m.schema()...)
	out := &stream{st: l.st, op: l.op, pos: both, virt: map[int]*tree.Node{}, dist: l.dist, appendOnly: true}
	if t.ByTime || m.unique(j.keys[1]) { // otherwise a left row can have several matches
		out.keys = l.keys
	}
	p.add(out, plan.Op{Kind: plan.OpTemporalJoin, Schema: schema, TemporalJoin: op}, m.op)
	return out.probing(j, sides[1])
}
