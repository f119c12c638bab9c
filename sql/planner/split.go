package planner

import (
	"slices"
	"strconv"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql/tree"
)

// Split is an ad hoc query in two kinds of plans, for evaluating it on given rows of one relation, its source.
type Split struct {
	// Local has one stage, whose scans the caller feeds. Those without a part take the rows of the source.
	Local *plan.Plan
	// Parts compute the largest subqueries that do not read the source. They are keyed by the index of the scan in Local that takes their rows.
	Parts map[int]*plan.Plan
}

// splitter replaces the source and the parts of a query by scans at the gateway.
type splitter struct {
	isSource func(*tree.ScanRel) bool
	parts    []*tree.Rel // the name of a part's scan is its index
	cut      map[*tree.SharedDef]bool
}

// SelectSplit plans a checked ad hoc query without ORDER BY and LIMIT as a Split. It returns nil if that is not possible.
func SelectSplit(a *tree.Analysis, q *tree.Query, isSource func(*tree.ScanRel) bool) (*Split, error) {
	w := newRewriter(a)
	if err := w.prepare(q); err != nil { // first, so that the conditions have moved into the parts
		return nil, err
	}
	s := &splitter{isSource: isSource, cut: map[*tree.SharedDef]bool{}}
	local, err := w.planRows(&tree.Query{Rel: s.split(q.Rel), Outs: q.Outs})
	if err != nil || len(local.Stages) != 1 {
		return nil, err
	}
	out := &Split{Local: local, Parts: map[int]*plan.Plan{}}
	for i, op := range local.Stages[0].Ops {
		if op.Scan == nil || op.Scan.Name == "" {
			continue
		}
		number, _ := strconv.Atoi(op.Scan.Name) // split has written the names
		part := &tree.Query{Rel: s.parts[number]}
		for _, name := range op.Scan.Columns {
			id, _ := strconv.Atoi(name)
			part.Outs = append(part.Outs, tree.Output{Name: name, ID: id})
		}
		if out.Parts[i], err = w.planRows(part); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// planRows plans a query that has been prepared, in no order.
func (a *rewriter) planRows(q *tree.Query) (out *plan.Plan, err error) {
	p := newPlanner(a)
	err = p.run(func() {
		st := p.build(q.Rel, tree.SetOf(q.IDs()))
		p.result(st, q.IDs(), q.Names())
		out = p.plan(st, q)
	})
	return out, err
}

func (s *splitter) split(r *tree.Rel) *tree.Rel {
	switch {
	case r.Kind == tree.RelShared && s.cut[r.Shared.Def]:
	case r.Kind == tree.RelScan && s.isSource(r.Scan):
		return fedScan("", r.Scan.Cols, r.Scan.Names)
	case !hasScan(r, func(*tree.ScanRel) bool { return true }):
	case !hasScan(r, func(sc *tree.ScanRel) bool { return sc.Kind == plan.ScanSystem || s.isSource(sc) }) && !hasWorkingTable(r):
		cols := tree.Unique(r.Outs())
		names := make([]string, len(cols))
		for i, id := range cols {
			names[i] = strconv.Itoa(id)
		}
		s.parts = append(s.parts, r)
		return fedScan(strconv.Itoa(len(s.parts)-1), cols, names)
	case r.Kind == tree.RelShared:
		s.cut[r.Shared.Def] = true
		r.Shared.Def.Rel = s.split(r.Shared.Def.Rel)
	default:
		for i, in := range r.In {
			r.In[i] = s.split(in)
		}
	}
	return r
}

func fedScan(name string, cols []int, names []string) *tree.Rel {
	return &tree.Rel{Kind: tree.RelScan, Scan: &tree.ScanRel{Kind: plan.ScanSystem, Object: &tree.Scanned{Name: name}, Cols: cols, Names: names}}
}

// hasScan reports whether a tree, with its shared queries, has a scan that satisfies a condition.
func hasScan(r *tree.Rel, is func(*tree.ScanRel) bool) bool {
	switch r.Kind {
	case tree.RelScan:
		return is(r.Scan)
	case tree.RelShared:
		return hasScan(r.Shared.Def.Rel, is)
	}
	return slices.ContainsFunc(r.In, func(in *tree.Rel) bool { return hasScan(in, is) })
}

// hasWorkingTable reports whether a tree reads the working table of a recursive query around it.
func hasWorkingTable(r *tree.Rel) bool {
	return r.Kind == tree.RelWorking || r.Kind != tree.RelRecursive && slices.ContainsFunc(r.In, hasWorkingTable)
}
