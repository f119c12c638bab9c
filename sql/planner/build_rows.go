package planner

import (
	"maps"
	"math"
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// scan reads a stream, view or table.
func (p *planner) scan(r *tree.Rel, need tree.IDSet, where []*tree.Node) *stream {
	sc := r.Scan
	if sc.Kind == plan.ScanSystem {
		return p.scanHere(r, need, where)
	}
	op := &plan.Scan{Kind: sc.Kind, Object: sc.Object.ID, Name: sc.Object.Name, Columns: []string{}, AsOf: sc.AsOf, Aborted: sc.Aborted, Table: sc.Object.Table}
	if p.live && sc.Kind == plan.ScanView && !op.Table && sc.Object.Plan != nil {
		op.Growth = sc.Object.Plan.Growth()
	}
	if sc.Kind == plan.ScanView {
		op.KeyPrefix = keyPrefix(where, sc)
		if !p.live {
			op.KeyLow, op.KeyHigh = keyBounds(where, sc, len(op.KeyPrefix))
			op.Index = indexRead(where, sc, len(op.KeyPrefix), op.KeyLow != nil || op.KeyHigh != nil)
			op.KeyAmong = keyAmong(where, sc, len(op.KeyPrefix))
		}
	}
	st := p.newStage()
	if st.scan = true; !p.live && lanesOf(r) != nil {
		st.lanes = sc.Object.Lanes
	}
	s := &stream{st: st, pos: map[int]int{}, virt: map[int]*tree.Node{}, appendOnly: p.a.AppendOnly(r)}
	schema := record.Schema{}
	read := func(id int, name string) {
		if at := slices.Index(op.Columns, name); at >= 0 { // _offset and offset of dead letters
			s.pos[id] = at
			return
		}
		s.pos[id] = len(schema)
		op.Columns = append(op.Columns, name)
		schema = append(schema, record.Field{Name: name, Type: p.a.Cols.Of(id).Type})
	}
	for i, id := range sc.Cols {
		if need[id] || sc.Drop && id == sc.Event {
			read(id, sc.Names[i])
		}
	}
	if sc.Mark != 0 && (need[sc.Mark] || sc.Drop) {
		read(sc.Mark, plan.ColWatermark)
	}
	st.ops = append(st.ops, plan.Op{Kind: plan.OpScan, Schema: schema, Scan: op})
	if sc.Drop {
		p.add(s, plan.Op{Kind: plan.OpDropLate, DropLate: &plan.DropLate{Time: s.pos[sc.Event], Watermark: s.pos[sc.Mark], Ties: p.a.Cols.Of(sc.Event).Ties}})
	}
	if key := sc.Object.Key; sc.Kind == plan.ScanView && key != nil {
		ids := []int{}
		for _, k := range key {
			ids = append(ids, sc.Cols[k])
		}
		s.keys = [][]int{ids}
	}
	if p.live && sc.Kind == plan.ScanView && sc.Object.Plan != nil {
		s.dist = placedBy(sc.Object.Plan.Placed, sc.Cols)
	}
	return s
}

// keyPrefix returns the constants to which where fixes a view's leading key columns.
func keyPrefix(where []*tree.Node, sc *tree.ScanRel) []record.Value {
	var out []record.Value
	for _, k := range sc.Object.Key {
		found := false
		for _, n := range where {
			if n.Kind != plan.ExprCall || n.Func != "eq" {
				continue
			}
			col, val := n.Args[0], n.Args[1]
			if col.Kind == plan.ExprConst {
				col, val = val, col
			}
			if col.Kind == plan.ExprCol && col.Col == sc.Cols[k] && val.Kind == plan.ExprConst && !val.Value.Null {
				out, found = append(out, val.Value), true
				break
			}
		}
		if !found {
			break
		}
	}
	return out
}

// mostKeys is how many rows are looked for one by one, in each partition. Beyond that reading all of them may be faster.
const mostKeys = 1024

// keyAmong returns the constants of which where wants a view's last key column to be one, as key IN (1, 2) does; the key columns before
// it are fixed.
func keyAmong(where []*tree.Node, sc *tree.ScanRel, fixed int) []record.Value {
	if fixed != len(sc.Object.Key)-1 {
		return nil
	}
	col := sc.Cols[sc.Object.Key[fixed]]
	for _, n := range where {
		if vals := constantsOf(n, col); len(vals) > 0 && len(vals) <= mostKeys {
			return vals
		}
	}
	return nil
}

// constantsOf returns the constants of n, if that says that a column is one of them.
func constantsOf(n *tree.Node, col int) []record.Value {
	isCol := func(n *tree.Node) bool { return n.Kind == plan.ExprCol && n.Col == col }
	var out []record.Value
	switch {
	case n.Kind == plan.ExprOr:
		for _, test := range n.Args {
			if test.Kind == plan.ExprConst && test.Value.Null {
				continue // the column compared with NULL
			}
			if test.Kind != plan.ExprCall || test.Func != "eq" || !isCol(test.Args[0]) || test.Args[1].Kind != plan.ExprConst {
				return nil
			}
			if v := test.Args[1].Value; !v.Null {
				out = append(out, v)
			}
		}
	case n.Kind == plan.ExprCall && n.Func == "any_eq" && isCol(n.Args[0]) && n.Args[1].Kind == plan.ExprConst && !n.Args[1].Value.Null:
		elems := record.NewColumn(n.Args[0].Type, 0)
		if n.Args[1].Type != record.ArrayOf(n.Args[0].Type) || record.DecodeArray(n.Args[1].Value.Bytes, &elems) != nil {
			return nil
		}
		for i := range elems.N {
			if !elems.Null(i) {
				out = append(out, elems.Value(i))
			}
		}
	}
	return out
}

// values is constant rows: in partition 0, or at the node that was asked.
func (p *planner) values(r *tree.Rel) *stream {
	v := r.Values
	st := p.gate
	if p.live || st == nil {
		st = p.newStage()
	}
	if !p.live {
		p.gate = st
	}
	s := &stream{st: st, pos: map[int]int{}, virt: map[int]*tree.Node{}, appendOnly: true, dist: distribution{kind: distSingle}}
	schema := record.Schema{}
	for i, id := range v.Cols {
		s.pos[id] = i
		schema = append(schema, record.Field{Name: p.a.Cols.Of(id).Name, Type: p.a.Cols.Of(id).Type})
	}
	rows := make([][]plan.Expr, len(v.Rows))
	for i, row := range v.Rows {
		rows[i] = make([]plan.Expr, len(row))
		for j, n := range row {
			rows[i][j] = n.Expr(nil)
		}
	}
	st.ops = append(st.ops, plan.Op{Kind: plan.OpValues, Schema: schema, Values: &plan.Values{Rows: rows}})
	s.op = len(st.ops) - 1
	if len(rows) == 1 {
		s.keys = [][]int{{}}
	}
	return s
}

// filter appends the predicates. Those that may fail for rows that the others drop come after them.
func (p *planner) filter(r *tree.Rel, need tree.IDSet) *stream {
	below := maps.Clone(need)
	for _, n := range r.Preds {
		below.AddNode(n)
	}
	var s *stream
	if r.In[0].Kind == tree.RelScan {
		s = p.scan(r.In[0], below, r.Preds)
	} else {
		s = p.build(r.In[0], below)
	}
	p.settleScripts(s, below, need, r.Preds)
	s.equate(r.Preds)
	preds := make([]*tree.Node, len(r.Preds))
	for i, n := range r.Preds {
		preds[i] = s.node(n)
	}
	safe, risky := tree.Split(preds, func(n *tree.Node) bool { return !tree.CanFail(n) })
	if len(risky) > 0 && len(safe) > 0 && hasDivision(risky) {
		p.keep(s, safe)
		p.keep(s, risky)
		return s
	}
	p.keep(s, preds)
	return s
}

func hasDivision(preds []*tree.Node) bool { return slices.ContainsFunc(preds, tree.CanFail) }

func (p *planner) keep(s *stream, preds []*tree.Node) {
	switch len(preds) {
	case 0:
		return
	case 1:
		p.add(s, plan.Op{Kind: plan.OpFilter, Filter: &plan.Filter{Pred: preds[0].Expr(s.pos)}})
		return
	}
	all := tree.New(plan.ExprAnd, record.Boolean, preds[0].Pos, preds...)
	p.add(s, plan.Op{Kind: plan.OpFilter, Filter: &plan.Filter{Pred: all.Expr(s.pos)}})
}

// extend notes computed columns; they are computed where they are needed.
func (p *planner) extend(r *tree.Rel, need tree.IDSet) *stream {
	below := maps.Clone(need)
	var nodes []*tree.Node
	for _, it := range r.Items {
		if need[it.ID] {
			below.AddNode(it.Node)
			nodes = append(nodes, it.Node)
		}
	}
	s := p.build(r.In[0], below)
	p.settleScripts(s, below, need, nodes)
	for _, it := range r.Items {
		if !need[it.ID] {
			continue
		}
		if it.Node.Kind == plan.ExprCol {
			s.dist = s.dist.with(it.Node.Col, it.ID)
		}
		n := s.node(it.Node)
		if n.Size > maxInline && len(s.virt) > 0 {
			p.settle(s, below, slices.Collect(maps.Keys(s.virt))...)
			n = it.Node
		}
		if at, ok := s.pos[n.Col]; n.Kind == plan.ExprCol && ok {
			s.pos[it.ID] = at
		} else {
			s.virt[it.ID] = n
		}
	}
	return s
}

// reached appends columns that tell whether now() has reached a time.
func (p *planner) reached(r *tree.Rel, need tree.IDSet) *stream {
	below := maps.Clone(need)
	for _, it := range r.Items {
		delete(below, it.ID)
	}
	for _, it := range r.Items {
		below.AddNode(it.Node)
	}
	s := p.build(r.In[0], below)
	for _, it := range r.Items {
		at := it.Node.Col
		if it.Node.Kind != plan.ExprCol {
			at = p.a.NewColumn("", record.TimestampTZ)
			s.virt[at] = s.node(it.Node)
		}
		held := withKeys(below, []int{at})
		p.stateful(s, held)
		p.narrow(s, held)
		schema := append(slices.Clone(s.schema()), record.Field{Name: "reached", Type: record.Boolean})
		p.add(s, plan.Op{Kind: plan.OpReached, Schema: schema, Reached: &plan.Reached{Time: s.pos[at], AppendOnly: s.appendOnly}})
		s.pos[it.ID] = len(schema) - 1
		below[it.ID], s.appendOnly = true, false
	}
	return s
}

// unnest appends the elements of a set-returning function.
func (p *planner) unnest(r *tree.Rel, need tree.IDSet) *stream {
	if p.live && untilNow(r) {
		return p.series(r)
	}
	below := maps.Clone(need)
	for _, n := range r.Unnest.Args {
		below.AddNode(n)
	}
	s := p.build(r.In[0], below)
	u := &plan.Unnest{Func: r.Unnest.Func, Parts: r.Unnest.Parts, Outer: r.Unnest.Outer, Ordinality: r.Unnest.Ordinality != 0}
	for _, n := range r.Unnest.Args {
		u.Args = append(u.Args, s.expr(n))
	}
	schema := slices.Clone(s.schema())
	if schema == nil {
		schema = record.Schema{}
	}
	outs := slices.Clone(r.Unnest.Outs)
	if u.Ordinality {
		outs = append(outs, r.Unnest.Ordinality)
	}
	for _, id := range outs {
		s.pos[id] = len(schema)
		schema = append(schema, record.Field{Name: p.a.Cols.Of(id).Name, Type: p.a.Cols.Of(id).Type})
	}
	p.add(s, plan.Op{Kind: plan.OpUnnest, Schema: schema, Unnest: u})
	keys := s.keys
	s.keys = nil
	if r.Unnest.Distinct {
		for _, key := range keys {
			s.keys = append(s.keys, slices.Concat(key, outs))
		}
	}
	return s
}

// union puts the rows of all branches into one stream.
func (p *planner) union(r *tree.Rel, need tree.IDSet) *stream {
	b := r.Branches
	var wanted []int // positions among the union's columns
	for i, id := range b.Cols {
		if need[id] {
			wanted = append(wanted, i)
		}
	}
	streams := make([]*stream, len(r.In))
	for k, in := range r.In {
		cols := make([]int, len(wanted))
		for i, w := range wanted {
			cols[i] = b.From[k][w]
		}
		s := p.build(in, tree.SetOf(cols))
		if len(r.In) == 1 {
			return s.renamed(wanted, b)
		}
		p.project(s, cols, nil)
		p.stateful(s, tree.SetOf(cols))
		p.project(s, cols, nil) // a column that is there twice went once
		streams[k] = s
	}
	out := streams[0]
	var others []int
	for _, s := range streams[1:] {
		p.merge(out, s)
		others = append(others, s.op)
		out.appendOnly = out.appendOnly && s.appendOnly
	}
	out.dist = p.unionPlaced(b, streams)
	schema := record.Schema{}
	pos := map[int]int{}
	for i, w := range wanted {
		pos[b.Cols[w]] = i
		schema = append(schema, record.Field{Name: p.a.Cols.Of(b.Cols[w]).Name, Type: p.a.Cols.Of(b.Cols[w]).Type})
	}
	p.add(out, plan.Op{Kind: plan.OpUnion, Schema: schema}, others...)
	out.pos, out.virt, out.keys = pos, map[int]*tree.Node{}, nil
	return out
}

// renamed gives the stream's columns the numbers that they have above.
func (s *stream) renamed(wanted []int, b *tree.BranchesRel) *stream {
	pos, virt := map[int]int{}, map[int]*tree.Node{}
	for _, w := range wanted {
		if at, ok := s.pos[b.From[0][w]]; ok {
			pos[b.Cols[w]] = at
		} else {
			virt[b.Cols[w]] = s.virt[b.From[0][w]]
		}
	}
	for id, at := range s.pos { // what computed columns are made of
		i := slices.Index(b.Cols, id)
		if _, ok := pos[id]; !ok && (i < 0 || b.From[0][i] == id) {
			pos[id] = at
		}
	}
	s.pos, s.virt = pos, virt
	return s
}

// setOp is INTERSECT or EXCEPT: equal rows of both sides meet.
func (p *planner) setOp(r *tree.Rel) *stream {
	b := r.Branches
	streams := make([]*stream, 2)
	for k, in := range r.In {
		streams[k] = p.build(in, tree.SetOf(b.From[k]))
		p.project(streams[k], b.From[k], nil)
	}
	dist := p.rowsMeet(b, streams)
	out, right := streams[0], streams[1]
	p.merge(out, right)
	schema := record.Schema{}
	for _, id := range b.Cols {
		schema = append(schema, record.Field{Name: p.a.Cols.Of(id).Name, Type: p.a.Cols.Of(id).Type})
	}
	p.add(out, plan.Op{Kind: plan.OpSetOp, Schema: schema, SetOp: &plan.SetOp{Except: b.Kind == syntax.SetExcept, All: b.All}}, right.op)
	out.appendOnly = !p.live
	out.pos, out.virt, out.keys = map[int]int{}, map[int]*tree.Node{}, nil
	for i, id := range b.Cols {
		out.pos[id] = i
	}
	out.dist = dist
	if !b.All {
		out.keys = [][]int{b.Cols}
	}
	return out
}

// distinct keeps each row once.
func (p *planner) distinct(r *tree.Rel) *stream {
	if r.TTL != nil {
		return p.distinctWithTTL(r)
	}
	need := tree.SetOf(r.Cols)
	s := p.build(r.In[0], need)
	if p.apart(s) {
		p.project(s, r.Cols, nil)
		p.add(s, plan.Op{Kind: plan.OpDistinct})
		p.a.Note("each partition sends a row once: DISTINCT")
	}
	p.together(s, need, r.Cols)
	p.project(s, r.Cols, nil)
	p.add(s, plan.Op{Kind: plan.OpDistinct})
	s.keys = append(s.keys, r.Cols)
	return s
}

// apart tells whether an ad-hoc query's rows are still in their partitions. All of them are there at once and none is taken
// back, so that a partition's own DISTINCT, or its own first rows, are all that the result can have of it.
func (p *planner) apart(s *stream) bool { return !p.live && s.st.scan && s.st != p.gate }

func (s *stream) sortKeys(order []tree.SortColumn) []plan.SortKey {
	out := []plan.SortKey{}
	for _, k := range order {
		out = append(out, plan.SortKey{Col: s.at(k.ID), Desc: k.Desc, NullsFirst: k.NullsFirst})
	}
	return out
}

// topN keeps the first rows of each group.
func (p *planner) topN(r *tree.Rel, need tree.IDSet) *stream {
	t := r.Top
	// The place is made here, so that nothing below can be asked for it.
	below := maps.Clone(need)
	delete(below, t.Place)
	below.AddAll(t.Keys)
	below.AddAll(tree.OrderIDs(t.Order))
	if r.TTL != nil {
		return p.topNWithTTL(r, need, below)
	}
	s := p.build(r.In[0], below)
	if p.a.AsView {
		t.Row = s.columnsOf(below)
	}
	plain := t.Func == plan.RankRowNumber && len(t.Keys) == 0 && !need[t.Place]
	if !p.live && plain {
		p.sorted(s, t.Order, t.Limit, t.Offset, below)
		return s
	}
	bounds := keepBounds(p.a.bounds(r.In[0]), t.Keys)
	appendOnly := s.appendOnly
	p.firstRows(s, t, below)
	p.together(s, below, t.Keys)
	p.settle(s, below, append(slices.Clone(t.Keys), tree.OrderIDs(t.Order)...)...)
	p.narrow(s, below)
	op := &plan.TopN{Func: t.Func, Keys: s.positions(t.Keys), Order: s.sortKeys(t.Order), Limit: t.Limit, Offset: t.Offset, AppendOnly: appendOnly, Rows: p.live}
	op.Expire = p.expire(s, bounds)
	schema := slices.Clone(s.schema())
	if need[t.Place] && t.Place != 0 {
		op.Place = true
		s.pos[t.Place] = len(schema)
		schema = append(schema, record.Field{Name: p.a.Cols.Of(t.Place).Name, Type: record.BigInt})
	}
	p.add(s, plan.Op{Kind: plan.OpTopN, Schema: schema, TopN: op})
	s.appendOnly = !p.live
	s.rankedBy(t, op.Place)
	return s
}

// rankedBy notes the columns that identify a row of a top-N, whose place may be a column.
func (s *stream) rankedBy(t *tree.TopRel, place bool) {
	switch {
	case t.Func != plan.RankRowNumber:
	case t.Limit == 1:
		s.keys = append(s.keys, t.Keys)
	case place:
		s.keys = append(s.keys, append(slices.Clone(t.Keys), t.Place))
	}
}

// firstRows lets a partition send no more rows of a group than the result can have: a row's place among the partition's own
// rows is no higher than its place among all.
func (p *planner) firstRows(s *stream, t *tree.TopRel, need tree.IDSet) {
	if !p.apart(s) || t.Limit < 0 || t.Limit > math.MaxInt64-t.Offset {
		return
	}
	p.settle(s, need, append(slices.Clone(t.Keys), tree.OrderIDs(t.Order)...)...)
	p.narrow(s, need)
	p.add(s, plan.Op{Kind: plan.OpTopN, TopN: &plan.TopN{Func: t.Func, Keys: s.positions(t.Keys), Order: s.sortKeys(t.Order), Limit: t.Limit + t.Offset, AppendOnly: true}})
	p.a.Note("each partition sends its own first rows: top-N")
}

// expire says when groups can be forgotten by one of their columns.
func (p *planner) expire(s *stream, bounds []bound) *plan.Expire {
	for _, b := range bounds {
		if at, ok := s.pos[b.col]; ok && b.drop == nil && p.live {
			return &plan.Expire{Col: at, Delay: b.slack}
		}
	}
	return nil
}

// sorted orders an ad-hoc query's rows. No partition can give more rows to the result than the result has.
func (p *planner) sorted(s *stream, order []tree.SortColumn, limit, offset int64, need tree.IDSet) {
	p.settle(s, need, tree.OrderIDs(order)...)
	if s.st != p.gate {
		p.narrow(s, need)
		if limit >= 0 {
			p.add(s, plan.Op{Kind: plan.OpSort, Sort: &plan.Sort{Keys: s.sortKeys(order), Limit: limit + offset}})
		}
	}
	p.gather(s, need)
	p.add(s, plan.Op{Kind: plan.OpSort, Sort: &plan.Sort{Keys: s.sortKeys(order), Limit: limit, Offset: offset}})
}

// over appends window functions.
func (p *planner) over(r *tree.Rel, need tree.IDSet) *stream {
	o := *r.Over
	// What nothing uses isn't computed, so it can't fail either.
	if o.Funcs = slices.DeleteFunc(slices.Clone(o.Funcs), func(f *tree.OverCall) bool { return !need[f.ID] }); len(o.Funcs) == 0 {
		return p.build(r.In[0], need)
	}
	below := maps.Clone(need)
	below.AddAll(o.Keys)
	below.AddAll(tree.OrderIDs(o.Order))
	var args []int
	for _, f := range o.Funcs {
		delete(below, f.ID)
		args = append(args, f.Inputs()...)
	}
	below.AddAll(args)
	s := p.build(r.In[0], below)
	// A partition of rows is forgotten by a column that it is made by: other columns differ within it.
	bounds := keepBounds(p.a.bounds(r.In[0]), o.Keys)
	p.together(s, below, o.Keys)
	p.settle(s, below, slices.Concat(o.Keys, tree.OrderIDs(o.Order), args)...)
	w := &plan.Window{Keys: s.positions(o.Keys), Order: s.sortKeys(o.Order), Final: o.Final && p.live}
	if w.Final {
		w.Lag, w.PerKey = p.a.Cols.Of(o.Order[0].ID).OrderLag(), true
	} else {
		w.Expire = p.expire(s, bounds)
	}
	schema := slices.Clone(s.schema())
	for _, f := range o.Funcs {
		fn := plan.WindowFunc{Name: f.Name, Args: s.positions(f.Columns), Const: f.Consts, Type: f.Type, Frame: f.Frame, IgnoreNulls: f.IgnoreNulls}
		if f.Number != nil {
			fn.Const, fn.Number = nil, s.pos[f.Numbers]+1
		}
		if f.Agg != nil {
			fn.Agg = p.agg(s, f.Agg)
		}
		s.pos[f.ID] = len(schema)
		schema = append(schema, record.Field{Name: p.a.Cols.Of(f.ID).Name, Type: f.Type})
		w.Funcs = append(w.Funcs, fn)
	}
	ascending := len(o.Order) > 0 && o.Order[0] == tree.SortColumn{ID: o.Order[0].ID}
	if _, _, limited := w.Lookback(); limited && ascending && !w.Final && w.Expire == nil {
		w.Trim = p.expire(s, keepBounds(p.a.bounds(r.In[0]), []int{o.Order[0].ID}))
	}
	p.add(s, plan.Op{Kind: plan.OpWindow, Schema: schema, Window: w})
	s.appendOnly = !p.live || w.Final
	return s
}

// sharedPlan is a query that is computed once, when it is planned.
type sharedPlan struct {
	rows  *stream
	stage *stageBuild // of a view: the stage that its uses read
}

// shared is one use of a query that is computed once.
func (p *planner) shared(r *tree.Rel, need tree.IDSet) *stream {
	def := r.Shared.Def
	// The first use builds the definition, with the columns of all uses; the others read it.
	number := map[int]int{} // the definition's columns to this use's
	for i, id := range def.Cols {
		number[id] = r.Shared.Cols[i]
	}
	if def.Uses == 1 || p.shares[def] == nil {
		wanted := tree.IDSet{}
		for _, id := range def.Cols {
			if def.Uses > 1 && def.Need[id] || def.Uses == 1 && need[number[id]] {
				wanted[id] = true
			}
		}
		if def.Uses == 1 {
			return p.build(def.Rel, wanted).numbered(number)
		}
		p.inRound(def.Rel, func() { p.define(def, wanted) })
		return p.within(p.shares[def].rows.copied()).numbered(number)
	}
	s := p.within(p.shares[def].rows.copied())
	if p.live { // another stage that reads the same one
		from := p.shares[def].stage
		last := from.ops[len(from.ops)-1]
		s.st, s.op = p.newStage(), 0
		s.st.ops = append(s.st.ops, plan.Op{Kind: plan.OpInput, Schema: last.Schema, Input: &plan.Input{}})
		s.st.reads[0] = from
	}
	return s.numbered(number)
}

// define plans a shared query for all of its uses.
func (p *planner) define(def *tree.SharedDef, wanted tree.IDSet) {
	s := p.build(def.Rel, wanted)
	p.narrow(s, wanted)
	done := &sharedPlan{}
	if p.live {
		p.stay(s)
		done.stage = s.st.reads[s.op]
	} else {
		p.gather(s, wanted)
	}
	done.rows = s.copied()
	p.shares[def] = done
}

func (s *stream) copied() *stream {
	c := *s
	c.pos, c.virt = maps.Clone(s.pos), maps.Clone(s.virt)
	return &c
}

// numbered gives the columns the numbers of one use.
func (s *stream) numbered(number map[int]int) *stream {
	// The old numbers stay beside the new ones: what is still to be computed is over them.
	for id, n := range s.virt {
		if to, ok := number[id]; ok {
			s.virt[to] = n
		}
	}
	for id, at := range maps.Clone(s.pos) {
		if to, ok := number[id]; ok {
			s.pos[to] = at
		}
	}
	back := func(ids []int) ([]int, bool) {
		out := make([]int, len(ids))
		for i, id := range ids {
			to, ok := number[id]
			if !ok {
				return nil, false
			}
			out[i] = to
		}
		return out, true
	}
	if s.dist.kind == distHash {
		d := distribution{kind: distHash}
		for _, same := range s.dist.cols {
			var mine []int
			for _, id := range same {
				if to, ok := number[id]; ok {
					mine = append(mine, to)
				}
			}
			if len(mine) == 0 {
				d = distribution{}
				break
			}
			d.cols = append(d.cols, mine)
		}
		s.dist = d
	}
	var keys [][]int
	for _, k := range s.keys {
		if mine, ok := back(k); ok {
			keys = append(keys, mine)
		}
	}
	s.keys = keys
	return s
}
