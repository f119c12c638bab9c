package planner

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/explain"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// planner cuts a checked query into stages. It works from the scans upwards; a stage stays open until its rows have to
// move, and open stages can be merged, since nobody reads them yet. A view moves rows by the hash of keys. An ad-hoc
// query moves them once, from the stages of its scans to the node that was asked, where one stage does all the rest.
type planner struct {
	a       *rewriter
	src     *syntax.Source
	live    bool
	gate    *stageBuild // ad hoc: the stage at the node that was asked
	stages  int
	rounds  []*round            // of the recursive queries around what is being planned
	step    *recursiveStep      // of a view: the recursive term that is being planned, or nil
	by      map[*tree.Rel][]int // columns by which a grouping's rows should move: see prefer
	shares  map[*tree.SharedDef]*sharedPlan
	awaited tree.IDSet         // windows' ends that rows are held back until
	final   finality           // of a view whose plan ends with a Retain
	onCells map[*tree.Rel]bool // the joins that a spatial join has been rewritten to
	repeats []laneStage
}

func newPlanner(a *rewriter) *planner {
	return &planner{a: a, src: a.Src, live: a.Live, by: map[*tree.Rel][]int{}, shares: map[*tree.SharedDef]*sharedPlan{}, awaited: tree.IDSet{},
		onCells: map[*tree.Rel]bool{}}
}

// stageBuild is a stage that is being made.
type stageBuild struct {
	ops      []plan.Op
	reads    map[int]*stageBuild // stages that input operators read, by the operator's index
	scan     bool                // it begins with a scan, and so keeps no state
	exchange *plan.Exchange      // set once it is closed
	number   int
	relay    bool // see plan.Stage; set with the number

	lanes []uint64 // of an ad hoc scan: the further lanes, for which the stage is repeated when it is closed
}

// Bounds of a plan: operators of a stage (package dataflow's), and stages.
const (
	maxStageOps = 250
	maxStages   = 500
)

// stream is the rows of an operator in an open stage.
type stream struct {
	st   *stageBuild
	op   int
	pos  map[int]int        // where columns are
	virt map[int]*tree.Node // columns that are still to be computed, over those of pos
	dist distribution
	// appendOnly says that no row is taken back.
	appendOnly bool
	keys       [][]int // sets of columns of which no two rows have the same values
}

// bailout carries an error out of the recursion of build, to plan.
type bailout struct{ err error }

// stop ends planning with err.
func (p *planner) stop(err error) { panic(bailout{err}) }

// tooLarge ends planning of a statement that needs more than count of what.
func (p *planner) tooLarge(count int, what string) {
	p.stop(p.src.Fail(0, syntax.StateTooDeep, "split the query into views", "statement needs more than %d %s", count, what))
}

// run calls make, which plans, and returns the error that stopped it.
func (p *planner) run(make func()) (err error) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case bailout:
			err = r.err
		case *fault.Error: // of tree.Node's Expr
			err = r
		default:
			panic(r)
		}
	}()
	make()
	return nil
}

func (p *planner) newStage() *stageBuild {
	if p.stages++; p.stages > maxStages {
		p.tooLarge(maxStages, "stages")
	}
	return &stageBuild{reads: map[int]*stageBuild{}}
}

// schema returns the columns of the stream's operator.
func (s *stream) schema() record.Schema { return s.st.ops[s.op].Schema }

// add appends an operator that reads s, and others of its stage.
func (p *planner) add(s *stream, op plan.Op, others ...int) {
	op.Inputs = append([]int{s.op}, others...)
	if op.Schema == nil {
		op.Schema = s.schema()
	}
	if len(s.st.ops) >= maxStageOps {
		p.tooLarge(maxStageOps, "operators in one stage")
	}
	s.st.ops = append(s.st.ops, op)
	s.op = len(s.st.ops) - 1
}

// node returns n with computed columns written out.
func (s *stream) node(n *tree.Node) *tree.Node {
	if len(s.virt) == 0 {
		return n
	}
	out, _ := n.Rewrite(func(n *tree.Node) (*tree.Node, error) {
		if n.Kind == plan.ExprCol {
			if v, ok := s.virt[n.Col]; ok {
				return v, nil
			}
			return n, nil
		}
		return nil, nil
	})
	return out
}

func (s *stream) expr(n *tree.Node) plan.Expr { return s.node(n).Expr(s.pos) }

// columnsOf returns the stream's columns among need: first those that are there, in their order, then the computed ones.
func (s *stream) columnsOf(need tree.IDSet) []int {
	var out []int
	for id := range s.pos {
		if need[id] {
			out = append(out, id)
		}
	}
	slices.SortFunc(out, func(x, y int) int {
		if d := s.pos[x] - s.pos[y]; d != 0 {
			return d
		}
		return x - y
	})
	virtual := slices.Sorted(maps.Keys(s.virt))
	for _, id := range virtual {
		if need[id] {
			out = append(out, id)
		}
	}
	return out
}

// project makes the stream's columns those of ids, one for each, under names where given.
func (p *planner) project(s *stream, ids []int, names []string) {
	in := s.schema()
	identical := len(ids) == len(in)
	for i, id := range ids {
		pos, ok := s.pos[id]
		identical = identical && ok && pos == i && (names == nil || in[i].Name == names[i])
	}
	next := map[int]int{} // takes effect in the end: the expressions are over the columns as they were
	schema := make(record.Schema, len(ids))
	exprs := make([]plan.Expr, len(ids))
	for i, id := range ids {
		exprs[i] = s.expr(p.a.ColumnNode(id, 0))
		name := p.a.Cols.Of(id).Name
		if names != nil {
			name = names[i]
		} else if exprs[i].Kind == plan.ExprCol {
			name = in[exprs[i].Col].Name
		} else if name == "" || name == "?column?" {
			name = explain.Expr(exprs[i], in)
		}
		schema[i] = record.Field{Name: name, Type: exprs[i].Type}
		if _, ok := next[id]; !ok {
			next[id] = i
		}
	}
	if !identical {
		p.add(s, plan.Op{Kind: plan.OpProject, Schema: schema, Project: &plan.Project{Exprs: exprs}})
	}
	s.pos, s.virt = next, map[int]*tree.Node{}
}

// settle makes ids columns of the operator, computing them if need be; of the others those of need stay.
func (p *planner) settle(s *stream, need tree.IDSet, ids ...int) {
	for _, id := range ids {
		if _, ok := s.pos[id]; !ok {
			all := maps.Clone(need)
			for _, id := range ids {
				all[id] = true
			}
			p.project(s, s.columnsOf(all), nil)
			return
		}
	}
}

// narrow drops the columns that need lacks and computes those that it has.
func (p *planner) narrow(s *stream, need tree.IDSet) {
	p.project(s, s.columnsOf(need), nil)
}

func (s *stream) positions(ids []int) []int {
	out := make([]int, len(ids))
	for i, id := range ids {
		out[i] = s.at(id)
	}
	return out
}

// at is the position of a column that an operator reads.
func (s *stream) at(id int) int { return tree.Column(id, record.Unknown, 0).Expr(s.pos).Col }

// move closes the stream's stage and begins another that reads it.
func (p *planner) move(s *stream, x plan.Exchange) {
	schema := s.schema()
	if s.op != len(s.st.ops)-1 { // the stage's last operator is its output
		p.add(s, plan.Op{Kind: plan.OpProject, Schema: schema, Project: &plan.Project{Exprs: columnExprs(schema)}})
	}
	from := s.st
	from.exchange = &x
	to := p.gate
	if to == nil || p.live {
		to = p.newStage()
	}
	if !p.live {
		p.gate = to
	}
	s.st = to
	to.ops = append(to.ops, plan.Op{Kind: plan.OpInput, Schema: schema, Input: &plan.Input{}})
	s.op = len(to.ops) - 1
	to.reads[s.op] = from
	p.repeatForLanes(s, from)
	if len(to.ops) > maxStageOps {
		p.tooLarge(maxStageOps, "operators in one stage")
	}
}

func columnExprs(schema record.Schema) []plan.Expr {
	out := make([]plan.Expr, len(schema))
	for i, f := range schema {
		out[i] = plan.Expr{Kind: plan.ExprCol, Type: f.Type, Col: i}
	}
	return out
}

// gather brings an ad-hoc query's rows to the node that was asked.
func (p *planner) gather(s *stream, need tree.IDSet) {
	if s.st == p.gate {
		return
	}
	p.narrow(s, need)
	p.move(s, plan.Exchange{Key: []int{}, Gather: true})
	s.dist = distribution{kind: distSingle}
}

// together brings rows that are equal in keys to one place, in a stage that may keep state; none: all rows. Of the
// columns those of need stay.
func (p *planner) together(s *stream, need tree.IDSet, keys []int) {
	if !p.live {
		p.gather(s, withKeys(need, keys))
		return
	}
	if p.serves(s, keys) {
		p.stateful(s, withKeys(need, keys))
		return
	}
	p.narrow(s, withKeys(need, keys))
	p.move(s, plan.Exchange{Key: s.positions(keys)})
	s.dist = hashed(keys)
}

func withKeys(need tree.IDSet, keys []int) tree.IDSet {
	out := maps.Clone(need)
	out.AddAll(keys)
	return out
}

// stateful puts s into a stage that may keep state, without moving rows.
func (p *planner) stateful(s *stream, need tree.IDSet) {
	switch {
	case !s.st.scan:
	case p.live:
		p.narrow(s, need)
		p.stay(s)
	default:
		p.gather(s, need)
	}
}

// merge puts two streams into one stage. Both may keep state.
func (p *planner) merge(s, t *stream) {
	into, from := s.st, t.st
	if into == from {
		return
	}
	shift := len(into.ops)
	for i := range from.ops {
		op := from.ops[i]
		op.Inputs = slices.Clone(op.Inputs)
		for j := range op.Inputs {
			op.Inputs[j] += shift
		}
		into.ops = append(into.ops, op)
	}
	for i, st := range from.reads {
		into.reads[i+shift] = st
	}
	t.st, t.op = into, t.op+shift
	if len(into.ops) > maxStageOps {
		p.tooLarge(maxStageOps, "operators in one stage")
	}
}

// numbered puts the stages that last reads in an order in which each comes after those that it reads.
func (p *planner) numbered(last *stageBuild) []plan.Stage {
	var out []plan.Stage
	seen := map[*stageBuild]bool{}
	var visit func(st *stageBuild)
	visit = func(st *stageBuild) {
		if seen[st] {
			return
		}
		seen[st] = true
		for _, i := range slices.Sorted(maps.Keys(st.reads)) {
			visit(st.reads[i])
			st.ops[i].Input.Stage = st.reads[i].number
		}
		st.number = len(out)
		st.relay = p.live && st.relays()
		out = append(out, plan.Stage{Ops: st.ops, Exchange: st.exchange, Relay: st.relay})
	}
	visit(last)
	return out
}

// relays tells whether a stage only passes on the rows of one that keeps state; that one has its number already.
func (st *stageBuild) relays() bool {
	if st.exchange == nil || len(st.reads) != 1 {
		return false
	}
	for _, from := range st.reads {
		if from.scan || from.relay || !from.exchange.Local {
			return false
		}
	}
	return !slices.ContainsFunc(st.ops, func(op plan.Op) bool { return !op.Relays() })
}

// build plans r so that it has the columns of need, at least.
func (p *planner) build(r *tree.Rel, need tree.IDSet) *stream {
	if p.a.Systems && !p.live && len(r.In) == 1 && r.In[0].Kind != tree.RelShared && callsSystem(r) {
		// Only the node that was asked has these functions: its input's rows come here first.
		return p.here(r, need)
	}
	if p.step != nil {
		if s := p.stepLeaf(r, need); s != nil {
			return s
		}
	}
	switch r.Kind {
	case tree.RelScan:
		if s := p.overLanes(r, need); s != nil {
			return s
		}
		return p.scan(r, need, nil)
	case tree.RelValues:
		return p.values(r)
	case tree.RelFilter:
		if s := p.overLanes(r, need); s != nil {
			return s
		}
		return p.filter(r, need)
	case tree.RelBarrier:
		return p.build(r.In[0], need)
	case tree.RelExtend:
		return p.extend(r, need)
	case tree.RelWindow:
		return p.window(r, need)
	case tree.RelAggregate:
		return p.aggregate(r, need)
	case tree.RelExpand:
		return p.expand(r, need)
	case tree.RelJoin:
		if s := p.spatial(r, need); s != nil {
			return s
		}
		if s := p.multiJoin(r, need); s != nil {
			return s
		}
		return p.join(r, need).auxiliary(r)
	case tree.RelTemporal:
		if s := p.spatial(r, need); s != nil {
			return s
		}
		return p.temporal(r, need)
	case tree.RelAsOf:
		return p.asOfJoin(r, need)
	case tree.RelMatch:
		return p.match(r, need)
	case tree.RelUnion:
		return p.union(r, need)
	case tree.RelSetOp:
		return p.setOp(r)
	case tree.RelDistinct:
		return p.distinct(r).auxiliary(r)
	case tree.RelTopN:
		return p.topN(r, need)
	case tree.RelOver:
		return p.over(r, need)
	case tree.RelUnnest:
		return p.unnest(r, need)
	case tree.RelShared:
		return p.shared(r, need)
	case tree.RelLate:
		return p.late(r, need)
	case tree.RelReached:
		return p.reached(r, need)
	case tree.RelVolatile:
		return p.volatile(r, need)
	case tree.RelRecursive:
		return p.recursive(r)
	case tree.RelWorking:
		return p.workingRows(r)
	}
	return p.emit(r, need)
}
