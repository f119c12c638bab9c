package ddl

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/stats"
	"github.com/millrace/millrace/dataflow/inherit"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// maxPatchedRows is the most rows that a running view exchanges within one tick. A larger recomputation replaces the view.
const maxPatchedRows = 100_000

// recomputation computes some keys of a view again.
type recomputation struct {
	*inherit.Scope
	c    *catalogcache.Snapshot
	view *sql.Object
	old  *internalv1.ViewDef

	lowest     []int64    // for each value of the scope, a time below which it is not selected, or math.MinInt64
	rows       int64      // that are selected now; negative if the view must not be patched
	kind       changeKind // of the dependents, if the view is replaced
	ancestor   uint64     // if not 0, replaces the view's catalog.Ancestor
	automatic  bool       // no statement waits for it
	allowsLoss bool       // the statement has the option allow_data_loss
}

func errCannotRecompute(name, format string, args ...any) error {
	return fault.SQL(fault.Conflict, "55000", "cannot recompute %q because "+format, append([]any{name}, args...)...)
}

// newRecomputation returns a recomputation by some columns of a view that selects only the keys which were set aside.
func newRecomputation(c *catalogcache.Snapshot, view *sql.Object, columns []int) (*recomputation, error) {
	const advice = "; ALTER MATERIALIZED VIEW ... REBUILD computes all of it again, and needs WITH (allow_data_loss = true) if that loses results"
	r := &recomputation{c: c, view: view, old: c.Views[ids.StreamID(view.ID)], rows: -1, kind: recomputeKeys}
	for _, k := range r.old.AsideKeys {
		columns = slices.Compact(slices.Sorted(slices.Values(slices.Concat(columns, inherit.KeyColumns(view.Plan, int(k.Stage), int(k.Operator))))))
	}
	var err error
	switch r.Scope, err = inherit.NewScope(view.Plan, columns); {
	case errors.Is(err, inherit.ErrNotKeys):
		return nil, fault.SQL(fault.Unsupported, "0A000", "cannot recompute %q by these columns; use columns that are keys of all its groupings, "+
			"windows and top-N operators, and no times of HOP or SESSION windows"+advice, view.Name)
	case err != nil:
		return nil, errCannotRecompute(view.Name, "%v"+advice, err)
	case r.Whole && r.old.Inheritance.GetIrreproducible():
		return nil, errCannotRecompute(view.Name, "an operator below these keys would be computed again for all keys, and lose results that cannot be computed again")
	case r.old.Pause != nil:
		return nil, errCannotRecompute(view.Name, "it is paused")
	case r.old.Incomplete != "" && len(r.old.AsideKeys) == 0, slices.ContainsFunc(r.old.AsideKeys, func(k *internalv1.AsideKey) bool {
		return !r.AddKey(int(k.Stage), int(k.Operator), k.Hash)
	}):
		return nil, errCannotRecompute(view.Name, "it has set keys aside that its columns do not identify"+advice)
	}
	r.lowest = slices.Repeat([]int64{math.MinInt64}, len(columns))
	return r, nil
}

// planWhere plans RECOMPUTE WHERE.
func (ex *Executor) planWhere(ctx context.Context, view *sql.Object, st *syntax.ChangeView) (*internalv1.Command, *succession, error) {
	query, err := parser.Parse("SELECT count(*) FROM " + resolve.Quote(view.Name) + " WHERE (" + st.Src.Stored(st.Where.From, st.Where.To) + ")")
	if err != nil {
		return nil, nil, withoutPosition(err)
	}
	var r *recomputation
	err = ex.auth.ForMaintenance(func() error { // a policy must not narrow the condition
		p, err := resolve.Plan(ctx, ex.names, func(c sql.Catalog) (*plan.Plan, error) { return compile.PlanSelect(query[0].(*syntax.Select), c) })
		if err != nil {
			return withoutPosition(err)
		}
		if r, err = selectWhere(ex.catalog.Snapshot(), view, p); err == nil && len(r.old.AsideKeys) == 0 && r.MayPatch() {
			r.rows, err = ex.count(ctx, p)
		}
		return err
	})
	if err != nil {
		return nil, nil, err
	}
	r.allowsLoss = st.AllowLoss
	create, s, err := ex.planRecomputation(ctx, r)
	if err != nil {
		return nil, nil, err
	}
	return createViewCommand(create), s, nil
}

// selectWhere returns the recomputation of the rows that a query counts.
func selectWhere(c *catalogcache.Snapshot, view *sql.Object, query *plan.Plan) (*recomputation, error) {
	if c.Views[ids.StreamID(view.ID)] == nil {
		return nil, fault.SQL(fault.Conflict, "55006", "%q was replaced concurrently; run the statement again", view.Name).WithReason(catalog.ReasonBeingReplaced)
	}
	condition, ok := inherit.ConditionOf(query, view.Columns, time.Now().UnixMicro())
	if !ok {
		return nil, fault.SQL(fault.Unsupported, "0A000", "the condition of RECOMPUTE may use only the view's columns, constants and immutable functions; list the keys with IN (...)")
	}
	r, err := newRecomputation(c, view, inherit.ColumnsOf(&condition))
	if err != nil {
		return nil, err
	}
	if !r.SetWhere(condition) {
		return nil, fault.SQL(fault.Unsupported, "0A000", "the condition of RECOMPUTE could tell equal keys apart, such as 1.5 and 1.50; compare such columns directly")
	}
	if omits, err := r.OmitsKeylessGroup(); err != nil {
		return nil, err
	} else if omits {
		return nil, fault.SQL(fault.Unsupported, "0A000", "the condition of RECOMPUTE must select the row of every aggregate without GROUP BY; use WHERE true")
	}
	for i := 0; i < len(r.Columns) && len(r.Hashes) == 0; i++ {
		r.lowest[i] = inherit.Lowest(&condition, r.Columns[i])
	}
	return r, nil
}

// count runs a query that returns one number.
func (ex *Executor) count(ctx context.Context, p *plan.Plan) (n int64, err error) {
	l, err := ex.alter.reader.Snapshot(ctx, p)
	if err != nil {
		return 0, err
	}
	err = ex.alter.reader.Run(ctx, p, l, func(d *record.Delta) error {
		if d.N > 0 {
			n = d.Cols[0].Value(0).Int
		}
		return nil
	})
	return n, err
}

// planRecomputation returns the command that adds a patch, or else a replacement that keeps the other keys.
func (ex *Executor) planRecomputation(ctx context.Context, r *recomputation) (*internalv1.CreateView, *succession, error) {
	nodes, _ := ex.stats.All(ctx, &internalv1.StatsRequest{InputsOf: r.view.ID}, removedTimeout)
	census := stats.CensusOf(r.c, nodes)
	complete, losses, err := r.checkInputs(census)
	if err != nil {
		return nil, nil, err
	}
	def := catalog.WithSamePlan(r.old)
	h := def.Inheritance
	h.Automatic, h.Ancestor, h.TruncatedTick = r.automatic, cmp.Or(r.ancestor, h.Ancestor), catalog.TruncatedTick(r.c.State, r.old)
	if h.Irreproducible = h.Irreproducible || !complete || len(losses) > 0 || r.admitsLateRows(); complete {
		h.Origin = catalog.Origin(r.old)
	}
	if h.Selection, err = r.Marshal(); err != nil {
		return nil, nil, err
	}
	if h.Patch = r.mayPatch() && len(losses) == 0; !h.Patch { // a patch cannot be reverted
		if h.Steps, err = inherit.Marshal(r.Steps()); err != nil {
			return nil, nil, err
		}
	}
	create, s := &internalv1.CreateView{Def: def, Replace: true, Rebuilds: r.view.ID}, newSuccession(r.kind, census)
	s.selected = losses
	s, err = ex.planGroup(ctx, create, s)
	return create, s, err
}

func (r *recomputation) admitsLateRows() bool {
	return slices.ContainsFunc(r.Scans, func(s inherit.Scan) bool { return slices.Contains(s.Columns, plan.ColWatermark) })
}

// mayPatch reports whether the view can keep running. Its dependents then receive the difference like any change, which they would drop if it
// concerned windows that they have closed.
func (r *recomputation) mayPatch() bool {
	return r.rows >= 0 && r.rows <= maxPatchedRows && r.MayPatch() &&
		!slices.ContainsFunc(catalog.Dependents(r.c.State, r.view.ID), func(d *internalv1.ViewDef) bool {
			return slices.ContainsFunc(r.c.Objects[ids.StreamID(d.Id)].Plan.Stages, func(s plan.Stage) bool {
				return slices.ContainsFunc(s.Ops, func(op plan.Op) bool { return op.UsesMarks() && op.TemporalJoin == nil && !op.ByTick })
			})
		})
}

// RestoreKeys computes the keys again that a view has set aside. It fails if that would change anything else.
func (ex *Executor) RestoreKeys(ctx context.Context, c *catalogcache.Snapshot, view *sql.Object) error {
	r, err := newRecomputation(c, view, nil)
	if err == nil && r.old.Inheritance.GetContinuedTick() != 0 {
		err = errCannotRecompute(view.Name, "it has results of an earlier definition")
	}
	if err != nil {
		return err
	}
	r.automatic = true
	create, s, err := ex.planRecomputation(ctx, r)
	if err != nil {
		return err
	}
	return ex.proposeUnchanged(ctx, create, s)
}

// inputNames returns the names of the streams, tables and views that a view reads.
func inputNames(c *catalogcache.Snapshot, def *internalv1.ViewDef) []string {
	return namesOf(c, slices.DeleteFunc(slices.Clone(depgraph.InputsOf(def)), func(id uint64) bool {
		return c.Objects[ids.StreamID(id)] == nil && c.Streams[ids.StreamID(id)] == nil
	}))
}
