package planner

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/tree"
)

// scanHere reads a relation of PostgreSQL's catalog or queue_jobs, in the stage at the node that was asked.
func (p *planner) scanHere(r *tree.Rel, need tree.IDSet, where []*tree.Node) *stream {
	st := p.gate
	if st == nil {
		st = p.newStage()
		p.gate = st
	}
	s := &stream{st: st, pos: map[int]int{}, virt: map[int]*tree.Node{}, appendOnly: true, dist: distribution{kind: distSingle}}
	op := &plan.Scan{Kind: plan.ScanSystem, Object: r.Scan.Object.ID, Name: r.Scan.Object.Name, Columns: []string{}}
	if at := slices.Index(r.Scan.Names, sql.JobID); op.Object != 0 && at >= 0 && r.Scan.Object.Columns.Index(sql.JobID) < 0 {
		op.KeyPrefix = keyPrefix(where, &tree.ScanRel{Object: &tree.Scanned{Key: []int{at}}, Cols: r.Scan.Cols})
	}
	schema := record.Schema{}
	for i, id := range r.Scan.Cols {
		if need[id] {
			s.pos[id] = len(schema)
			op.Columns = append(op.Columns, r.Scan.Names[i])
			schema = append(schema, record.Field{Name: r.Scan.Names[i], Type: p.a.Cols.Of(id).Type})
		}
	}
	st.ops = append(st.ops, plan.Op{Kind: plan.OpScan, Schema: schema, Scan: op})
	s.op = len(st.ops) - 1
	if len(st.ops) > maxStageOps {
		p.tooLarge(maxStageOps, "operators in one stage")
	}
	return s
}

// here plans r, which calls functions that only the node that was asked has, over rows that are there.
func (p *planner) here(r *tree.Rel, need tree.IDSet) *stream {
	own := *r
	own.In = nil
	used := maps.Clone(need)
	own.Uses(used)
	def := p.a.NewShared(r.In[0])
	def.Uses = 2 // so that it is planned by itself
	for _, id := range def.Cols {
		def.Need[id] = used[id]
	}
	own.In = []*tree.Rel{{Kind: tree.RelShared, Shared: &tree.SharedRel{Def: def, Cols: def.Cols}}}
	return p.build(&own, need)
}

// callsSystem tells whether an operator evaluates functions that only the node that was asked has.
func callsSystem(r *tree.Rel) bool {
	return slices.ContainsFunc(r.Nodes(), func(n *tree.Node) bool {
		found := false
		n.Walk(func(n *tree.Node) bool {
			found = found || n.Kind == plan.ExprSystem
			return !found
		})
		return found
	})
}
