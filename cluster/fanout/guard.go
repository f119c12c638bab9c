package fanout

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/views"
)

// Guarded is a filter and projection under row-level security policies with subqueries.
type Guarded struct {
	Unguarded *plan.Plan // the query without its policies, as for Compile
	Whole     *plan.Plan // the query with them
	// Local and Parts are Whole as a planner.Split. The parts compute the subscriber's memberships, such as the IDs of its teams.
	Local *plan.Plan
	Parts map[int]*plan.Plan
}

// guard is a compiled Guarded.
type guard struct {
	Guarded
	ops     []plan.Op     // of Local
	sources map[int][]int // for each scan of the source in ops, its columns in the feed
	watches []*Query      // together they select every change that can affect a part
	width   int           // the partitions of the source, if that is a stream
}

// CanFollow reports whether the result of a plan depends only on the rows of its inputs at one tick.
func CanFollow(p *plan.Plan) bool {
	return !p.ReadsSystem() && !p.HasExpr(unstable) && !slices.ContainsFunc(reading.InputsOf(p), func(in reading.Input) bool { return in.AsOf > 0 })
}

// CompileGuarded is Compile for a query whose policies have subqueries. plans.Whole must satisfy CanFollow.
func CompileGuarded(c *catalogcache.Snapshot, plans Guarded) (*Query, error) {
	routing, err := chain(plans.Unguarded)
	if err != nil {
		return nil, err
	}
	g := &guard{Guarded: plans, ops: plans.Local.Stages[0].Ops, sources: map[int][]int{}}
	for i, op := range g.ops {
		if op.Scan != nil && g.Parts[i] == nil {
			g.sources[i] = nil
		}
	}
	scan, sources := *routing[0].Scan, slices.Sorted(maps.Keys(g.sources))
	if len(sources) == 1 { // the policies may fix further columns
		routing = chainFrom(g.ops, sources[0])
	}
	// The feed of a stream delivers only the columns that are asked for.
	scan.Columns = slices.Clone(routing[0].Scan.Columns)
	scanned := slices.Clone(routing[0].Schema)
	for _, i := range sources {
		for k, name := range g.ops[i].Scan.Columns {
			if !slices.Contains(scan.Columns, name) {
				scan.Columns, scanned = append(scan.Columns, name), append(scanned, g.ops[i].Schema[k])
			}
		}
	}
	q := &Query{ops: routing}
	if q.source, err = followed(c, &scan, scanned); err != nil {
		return nil, err
	}
	if _, err = positions(q.source, scan.Columns); err != nil {
		return nil, err
	}
	for _, i := range sources {
		g.sources[i], _ = positions(q.source, g.ops[i].Scan.Columns)
	}
	q.pick, _ = positions(q.source, routing[0].Scan.Columns)
	q.findRoute()
	q.output, q.pick, q.ops, q.guard, g.width = plans.Whole.Output, nil, nil, g, widthOf(c, q.source)
	return q, g.compileWatches(c)
}

// compileWatches compiles each scan of the parts together with the filters above it.
func (g *guard) compileWatches(c *catalogcache.Snapshot) error {
	for _, part := range g.Parts {
		for _, stage := range part.Stages {
			for i, op := range stage.Ops {
				if op.Scan == nil {
					continue
				}
				if op.Scan.Kind != plan.ScanView { // retention removes a stream's records without a change
					return fault.SQL(fault.Unsupported, "0A000", "a subscription cannot follow a policy that reads stream %q", op.Scan.Name)
				}
				ops := chainFrom(stage.Ops, i)
				watch, err := Compile(c, &plan.Plan{Stages: []plan.Stage{{Ops: ops}}, Output: ops[len(ops)-1].Schema})
				if err != nil {
					return err
				}
				g.watches = append(g.watches, watch)
			}
		}
	}
	return nil
}

// chainFrom returns a scan of a stage, and the filters and projections through which all of its rows pass first.
func chainFrom(stage []plan.Op, scan int) []plan.Op {
	ops := []plan.Op{stage[scan]}
	for at := scan; ; {
		reads := func(op plan.Op) bool { return slices.Contains(op.Inputs, at) }
		next := slices.IndexFunc(stage, reads)
		if next < 0 || slices.ContainsFunc(stage[next+1:], reads) || stage[next].Kind != plan.OpFilter && stage[next].Kind != plan.OpProject {
			return ops
		}
		op := stage[next]
		op.Inputs = []int{len(ops) - 1}
		ops, at = append(ops, op), next
	}
}

// widthOf returns the number of partitions of a stream, and otherwise 0.
func widthOf(c *catalogcache.Snapshot, o *sql.Object) int {
	if def := c.Streams[ids.StreamID(o.ID)]; def != nil && o.Kind == syntax.ObjectStream {
		return c.PartitionsOf(def.Stream)
	}
	return 0
}

// relations returns the source of a query, and the tables and views that its policies read.
func (q *Query) relations() []*sql.Object {
	all := []*sql.Object{q.source}
	if q.guard != nil {
		for _, w := range q.guard.watches {
			all = append(all, w.source)
		}
	}
	return all
}

// checkCurrent returns an error if the plans of a guarded query no longer read the current rows of its relations.
func (q *Query) checkCurrent(c *catalogcache.Snapshot) error {
	for _, o := range q.relations() {
		if o.Kind == syntax.ObjectStream && widthOf(c, o) == q.guard.width || c.Views[ids.StreamID(o.ID)] != nil && c.Newest(o.ID) == o.ID {
			continue
		}
		return fault.SQL(fault.NotFound, "72000", "%q was altered or replaced, and the subscription's policies have subqueries; subscribe again without AFTER TICK", o.Name).
			WithReason(views.ReasonTickNotRetained)
	}
	return nil
}

// withSign returns some columns of the additions or of the removals among rows, with positive weights.
func withSign(rows *record.Delta, columns []int, sign int64) *record.Delta {
	var at []int32
	var weights []int64
	for i := range rows.N {
		if w := sign * rows.Weight(i); w > 0 {
			at, weights = append(at, int32(i)), append(weights, w)
		}
	}
	picked := &record.Delta{N: rows.N}
	for _, col := range columns {
		picked.Cols = append(picked.Cols, rows.Cols[col])
	}
	out := picked.Gathered(at)
	out.Weights = weights
	return out
}
