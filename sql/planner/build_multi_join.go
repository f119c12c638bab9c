package planner

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql/tree"
)

// mergedJoins is a chain of joins while it is planned as a plan.MultiJoin.
type mergedJoins struct {
	inputs   []mergedInput
	hashed   []int        // the columns of the first input by which all are partitioned that are not broadcast; nil: there are none
	residual []*tree.Node // of the inner joins, for a filter above
}

// mergedInput is an input, and for all but the first its join with an earlier one.
type mergedInput struct {
	rel       *tree.Rel
	parent    int
	keys      [2][]int // of the parent and of the input
	kind      plan.JoinKind
	broadcast bool
}

// multiJoin plans a join together with those on its left that it is merged with, or returns nil if there is none.
func (p *planner) multiJoin(r *tree.Rel, need tree.IDSet) *stream {
	if !r.Method.Merged {
		return nil
	}
	m := p.merged(r)
	if m == nil || len(m.inputs) < 3 {
		return nil
	}
	need = maps.Clone(need)
	for _, n := range m.residual {
		need.AddNode(n)
	}
	streams, needs := make([]*stream, len(m.inputs)), m.needs(need)
	for i, in := range m.inputs {
		if i == 0 {
			p.prefer(in.rel, m.hashed)
		} else if !in.broadcast {
			p.prefer(in.rel, in.keys[1])
		}
		streams[i] = p.build(in.rel, needs[i])
		p.narrow(streams[i], needs[i])
	}
	for i := 1; i < len(streams); i++ {
		if in := m.inputs[i]; in.broadcast {
			p.toAll(streams[i], needs[i])
		} else {
			p.meet(&joinPlan{left: streams[0], right: streams[i], keys: in.keys, need: [2]tree.IDSet{needs[0], needs[i]}})
		}
	}
	p.asInput(streams[0], needs[0])
	out := p.multiJoined(m, streams)
	if pred := conjunction(m.residual, out.pos); pred != nil {
		p.add(out, plan.Op{Kind: plan.OpFilter, Filter: &plan.Filter{Pred: *pred}})
	}
	return out
}

// merged returns the longest chain that ends with a join, or nil if that can be in none.
func (p *planner) merged(r *tree.Rel) *mergedJoins {
	if r.Kind != tree.RelJoin || r.Join != plan.JoinInner && r.Join != plan.JoinLeft || r.Method.Probe || r.Auxiliary || p.onCells[r] || p.expires(r) ||
		p.a.spatialConditionOf(r) != nil {
		return nil
	}
	if j, sides := p.boundKeys(r); j.while != [2]*tree.Node{} || p.perWindow(sides[0]) || p.perWindow(sides[1]) {
		return nil
	}
	if r.Method.Merged {
		if m := p.merged(r.In[0]); m != nil && len(m.inputs) < plan.MaxJoinInputs && p.attach(m, r) {
			return m
		}
	}
	if m := (&mergedJoins{inputs: []mergedInput{{rel: r.In[0]}}}); p.attach(m, r) {
		return m
	}
	return nil
}

// attach adds the right side of a join below the first input to which it has all its equalities, or enough of them to find a single row. Fewer
// would make the join look at pairs that a separate one never sees.
func (p *planner) attach(m *mergedJoins, r *tree.Rel) bool {
	whole, _ := p.joinKeys(r, r.Preds)
	for parent, from := range m.inputs {
		j, sides := p.joinKeys(&tree.Rel{In: []*tree.Rel{from.rel, r.In[1]}}, r.Preds)
		in := mergedInput{sides[1], parent, j.keys, r.Join, r.Method.Broadcast}
		switch {
		case len(j.keys[0]) == 0, len(j.keys[0]) < len(whole.keys[0]) && !in.rel.AtMostOne(tree.SetOf(j.keys[1])):
		case r.Join == plan.JoinLeft && len(j.residual) > 0:
		case from.kind == plan.JoinLeft && (r.Join != plan.JoinLeft || sides[0] != from.rel): // an expression over NULLs need not be NULL
		case m.place(&in):
			m.inputs[parent].rel = sides[0]
			m.inputs, m.residual = append(m.inputs, in), append(m.residual, j.residual...)
			return true
		}
	}
	return false
}

// place reports whether the rows of an input can meet their matches. It moves the input as near to the root as equal columns allow, and puts
// its keys into the order of hashed.
func (m *mergedJoins) place(in *mergedInput) bool {
	for above := m.inputs[in.parent]; above.kind == plan.JoinInner; above = m.inputs[in.parent] {
		equal := counterparts(in.keys[0], above.keys[1], above.keys[0])
		if equal == nil {
			break
		}
		in.parent, in.keys[0] = above.parent, equal
	}
	switch {
	case in.broadcast:
		return true
	case in.parent != 0 || len(tree.Unique(in.keys[0])) != len(in.keys[0]):
		return false
	case m.hashed == nil:
		m.hashed = in.keys[0]
	case len(m.hashed) != len(in.keys[0]):
		return false
	}
	in.keys = [2][]int{m.hashed, counterparts(m.hashed, in.keys[0], in.keys[1])}
	return in.keys[1] != nil
}

// counterparts returns the element of to for each of ids in from, or nil if one is missing.
func counterparts(ids, from, to []int) (out []int) {
	for _, id := range ids {
		at := slices.Index(from, id)
		if at < 0 {
			return nil
		}
		out = append(out, to[at])
	}
	return out
}

// needs returns the columns that each input must have.
func (m *mergedJoins) needs(need tree.IDSet) (needs []tree.IDSet) {
	for _, in := range m.inputs {
		mine := tree.SetOf(in.rel.Outs())
		maps.DeleteFunc(mine, func(id int, _ bool) bool { return !need[id] })
		mine.AddAll(in.keys[1])
		needs = append(needs, mine)
		needs[in.parent].AddAll(in.keys[0])
	}
	return needs
}

// multiJoined appends the operator. Its rows have the properties that the chain of joins would give them.
func (p *planner) multiJoined(m *mergedJoins, streams []*stream) *stream {
	root, op := streams[0], &plan.MultiJoin{}
	out := &stream{st: root.st, op: root.op, pos: maps.Clone(root.pos), virt: map[int]*tree.Node{}, dist: root.dist, keys: root.keys, appendOnly: root.appendOnly}
	schema, others := slices.Clone(root.schema()), []int(nil)
	for i := 1; i < len(streams); i++ {
		in, s := m.inputs[i], streams[i]
		op.Edges = append(op.Edges, plan.JoinEdge{
			Parent: in.parent, ParentKeys: streams[in.parent].positions(in.keys[0]), Keys: s.positions(in.keys[1]), Outer: in.kind == plan.JoinLeft,
		})
		j := &joinPlan{kind: in.kind, left: out, right: s, keys: in.keys}
		out.keys, out.dist, out.appendOnly = p.uniqueKeys(j), j.distribution(), out.appendOnly && s.appendOnly && in.kind == plan.JoinInner
		for id, at := range s.pos {
			out.pos[id] = len(schema) + at
		}
		p.merge(root, s)
		schema, others = append(schema, s.schema()...), append(others, s.op)
	}
	p.add(out, plan.Op{Kind: plan.OpMultiJoin, Schema: schema, MultiJoin: op}, others...)
	return out
}
