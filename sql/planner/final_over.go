package planner

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// finalizeOver applies emit = 'final' to a view's window functions. It runs before push, which would otherwise turn a
// limited row_number() into a top-N.
func (a *rewriter) finalizeOver(q *tree.Query) (err error) {
	if !a.View.FinalOver || a.DropsMarked {
		return nil
	}
	a.WalkAll(q.Rel, func(r *tree.Rel) {
		if r.Kind == tree.RelOver && err == nil {
			err = a.finalizeOne(r)
		}
	})
	if err == nil && !a.AppendOnly(q.Rel) {
		return a.Src.Fail(a.View.FinalAt, syntax.StateParameter, "compute the window functions in a view of their own, or remove the option",
			"emit = 'final' requires rows that never change, but this query can retract the rows of its window functions")
	}
	return err
}

func (a *rewriter) finalizeOne(r *tree.Rel) error {
	o := *r.Over
	pos := o.Funcs[0].Pos
	for _, f := range o.Funcs {
		if fn := windowFuncOf(f); !fn.CanBeFinal() {
			return a.Src.Fail(f.Pos, syntax.StateParameter, "end its frame at or near the current row, or remove the option",
				"emit = 'final' is not possible for a window function that can depend on any later row")
		}
	}
	if len(o.Order) == 0 || o.Order[0].Desc {
		return a.notInOrder(pos)
	}
	o.Order = slices.Clone(o.Order)
	if arrival := a.Cols.Of(o.Order[0].ID).Arrival; arrival != 0 {
		o.Order[0].ID, a.ByTick = arrival, true
	}
	if !a.AppendOnly(r.In[0]) || !a.inOrder(r.In[0], o.Order[0].ID, true) {
		return a.notInOrder(pos)
	}
	o.Final, r.Over = true, &o
	return nil
}

func (a *rewriter) notInOrder(pos int) error {
	return a.Src.Fail(pos, syntax.StateParameter, "ORDER BY the stream's WATERMARK column or _time, and join only with FOR SYSTEM_TIME before the window function",
		"emit = 'final' requires window functions over append-only rows in ascending order of event time")
}

// windowFuncOf returns as much of a function's plan as determines which rows it reads.
func windowFuncOf(f *tree.OverCall) plan.WindowFunc {
	fn := plan.WindowFunc{Name: f.Name, Const: f.Consts, Frame: f.Frame, IgnoreNulls: f.IgnoreNulls}
	if f.Number != nil {
		fn.Number = 1
	}
	return fn
}

// inOrder reports whether column id of r is a time that the watermark passes no earlier than its row appears, late records
// aside. With drop, the streams that it comes from drop their late records, so that a backfill drops the same ones.
func (a *rewriter) inOrder(r *tree.Rel, id int, drop bool) bool {
	switch r.Kind {
	case tree.RelScan:
		if id == r.Scan.Event {
			r.Scan.Drop = r.Scan.Drop || drop
		}
		info := a.Cols.Of(id)
		return slices.Contains(r.Scan.Cols, id) && (info.Timed && info.Lag == 0 || info.ByTick)
	case tree.RelExtend:
		if at := slices.IndexFunc(r.Items, func(it tree.Item) bool { return it.ID == id }); at >= 0 {
			n := r.Items[at].Node
			if n.Kind == plan.ExprCast && n.Type.IsInstant() && n.Args[0].Type.IsInstant() { // a view's time zone is UTC
				n = n.Args[0]
			}
			return n.Kind == plan.ExprCol && a.inOrder(r.In[0], n.Col, drop)
		}
	case tree.RelFilter, tree.RelUnnest:
	case tree.RelTemporal:
		if r.Temporal.ByTime && r.Temporal.LeftTime != id {
			return false
		}
	case tree.RelOver: // rows that wait for later ones appear behind the watermark
		waits := func(f *tree.OverCall) bool { fn := windowFuncOf(f); return fn.RowsAhead() > 0 || fn.RangeAhead() }
		if slices.ContainsFunc(r.Over.Funcs, waits) || a.Cols.Of(r.Over.Order[0].ID).ByTick != a.Cols.Of(id).ByTick {
			return false
		}
	case tree.RelUnion:
		at := slices.Index(r.Branches.Cols, id)
		for i, in := range r.In {
			if at < 0 || !a.inOrder(in, r.Branches.From[i][at], drop) {
				return false
			}
		}
		return true
	case tree.RelShared: // its other uses need the late records
		at, def := slices.Index(r.Shared.Cols, id), r.Shared.Def
		return at >= 0 && a.inOrder(def.Rel, def.Cols[at], drop && def.Uses == 1)
	default:
		return false
	}
	return a.inOrder(r.In[0], id, drop)
}

// versionsExpire reports whether a temporal join by event time can discard superseded versions, and returns the column with
// the watermark of its left rows. That requires that no left row is delayed past the horizon, and that no version is retracted.
func (a *rewriter) versionsExpire(r *tree.Rel) (mark int, ok bool) {
	live := a.Live
	a.Live = true // an ad-hoc query drops what a view drops
	defer func() { a.Live = live }()
	t := r.Temporal
	mark = a.Cols.Of(t.LeftTime).Mark
	left := r.In[0]
	for left.Kind == tree.RelTemporal && left.Temporal.LeftTime == t.LeftTime || left.Kind == tree.RelFilter || left.Kind == tree.RelExtend {
		left = left.In[0]
	}
	return mark, t.ByTime && mark != 0 && left.Prompt(mark) && a.AppendOnly(r.In[1])
}
