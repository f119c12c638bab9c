package planner

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// A TTL applies only where a view that is created later can know when each row arrived, and where no row is retracted: a
// retraction for a key that has expired would corrupt the key's next lifetime. An operator over the output of one with a TTL
// needs none, because expired rows leave its input.

// stamper adds the columns of tree.Stamp to a tree, and gives operators their TTL.
type stamper struct {
	a       *rewriter
	shared  map[*tree.SharedDef]tree.Stamp
	applied bool // state_ttl applies to some operator
}

// applyTTL runs after all other rewrites, so that it sees the operators that are planned.
func (a *rewriter) applyTTL(q *tree.Query) (err error) {
	if a.View.StateTTL == 0 && a.View.Retention == 0 && !a.View.Stamps {
		return nil
	}
	s := &stamper{a: a, shared: map[*tree.SharedDef]tree.Stamp{}}
	q.Rel, a.stamp = s.visit(q.Rel)
	a.expires = s.applied
	a.WalkAll(q.Rel, func(r *tree.Rel) {
		if r.Kind == tree.RelTemporal && !a.AppendOnly(r.In[0]) || r.Kind == tree.RelOver && r.Over.Final && !a.AppendOnly(r.In[0]) {
			err = a.Src.Unsupported(a.View.StateTTLAt, "deduplicate with row_number() OVER (PARTITION BY ... ORDER BY _time) = 1 instead of DISTINCT",
				"state_ttl would retract rows from the input of a join with FOR SYSTEM_TIME, which is not supported")
		}
	})
	return err
}

// visit returns r with its stamp.
func (s *stamper) visit(r *tree.Rel) (*tree.Rel, tree.Stamp) {
	stamps := make([]tree.Stamp, len(r.In))
	for i := range r.In {
		r.In[i], stamps[i] = s.visit(r.In[i])
	}
	if slices.ContainsFunc(stamps, func(st tree.Stamp) bool { return !st.Known() }) && r.Kind != tree.RelTemporal {
		return r, tree.Stamp{}
	}
	switch r.Kind {
	case tree.RelScan:
		return r, s.scan(r)
	case tree.RelShared:
		return r, s.use(r)
	case tree.RelFilter, tree.RelExtend, tree.RelUnnest, tree.RelExpand, tree.RelLate:
		return r, stamps[0]
	case tree.RelWindow:
		if r.Window.Kind != tree.WindowSession {
			return r, stamps[0]
		}
	case tree.RelTemporal:
		if !r.Temporal.ByTime {
			return r, stamps[0]
		}
	case tree.RelUnion:
		return r, s.union(r, stamps)
	case tree.RelJoin:
		return s.join(r, stamps)
	case tree.RelAggregate:
		if !r.Agg.Lasting {
			s.expireKeys(r, r.Agg.Keys, stamps)
		}
	case tree.RelDistinct:
		s.expireKeys(r, r.Cols, stamps)
	case tree.RelTopN:
		if s.keyed(r.Top.Keys) && s.deduplicates(r.Top, stamps[0]) {
			r.TTL = &tree.TTLRel{Stamps: stamps, Deduplicate: true}
			s.applied = true
			return r, stamps[0]
		}
		if s.expireKeys(r, r.Top.Keys, stamps); r.TTL != nil {
			id, ok := firstOf(r.Top)
			r.TTL.Earliest = ok && s.a.Cols.Of(id).Timed
		}
	}
	return r, tree.Stamp{}
}

func (s *stamper) newStamp() tree.Stamp {
	return tree.Stamp{Tick: s.a.NewColumn(plan.ColTick, record.BigInt), Time: s.a.NewColumn(plan.ColArrival, record.TimestampTZ)}
}

func (s *stamper) scan(r *tree.Rel) tree.Stamp {
	sc := r.Scan
	if sc.Object.Columns.Index(plan.ColTick) >= 0 || sc.Object.Columns.Index(plan.ColArrival) >= 0 {
		return tree.Stamp{} // the object's own columns hide them
	}
	if sc.Kind == plan.ScanView && (sc.Object.Plan == nil || sc.Object.Plan.Growth() != plan.GrowthStamped) {
		return tree.Stamp{}
	}
	if at := slices.Index(sc.Names, plan.ColArrival); at >= 0 {
		return tree.Stamp{Tick: sc.Cols[slices.Index(sc.Names, plan.ColTick)], Time: sc.Cols[at]}
	}
	st, with := s.newStamp(), *sc
	with.Cols, with.Names = slices.Concat(sc.Cols, st.IDs()), slices.Concat(sc.Names, []string{plan.ColTick, plan.ColArrival})
	r.Scan = &with
	return st
}

// use returns the stamp of one use of a shared query.
func (s *stamper) use(r *tree.Rel) tree.Stamp {
	def := r.Shared.Def
	below, seen := s.shared[def]
	if !seen {
		if def.Rel, below = s.visit(def.Rel); def.Outer {
			// The operators that decorrelation has added over an outer query are not the user's, and must not expire rows.
			below = tree.Stamp{}
		}
		s.shared[def] = below
	}
	if !below.Known() {
		return below
	}
	ids := below.IDs()
	for i, id := range ids {
		if !slices.Contains(def.Cols, id) {
			def.Cols = append(slices.Clip(def.Cols), id)
		}
		def.Need[id] = true
		at := slices.Index(def.Cols, id)
		if at == len(r.Shared.Cols) {
			r.Shared.Cols = append(slices.Clip(r.Shared.Cols), s.a.Cols.Add(*s.a.Cols.Of(id)))
		}
		ids[i] = r.Shared.Cols[at]
	}
	return tree.Stamp{Tick: ids[0], Time: ids[1]}
}

func (s *stamper) union(r *tree.Rel, stamps []tree.Stamp) tree.Stamp {
	st, b := s.newStamp(), *r.Branches
	b.Cols, b.From = slices.Concat(b.Cols, st.IDs()), slices.Clone(b.From)
	for i := range b.From {
		b.From[i] = slices.Concat(b.From[i], stamps[i].IDs())
	}
	r.Branches = &b
	return st
}

// join limits a join to rows that arrived less than the TTL apart. A row of an inner join arrives with the later of its two.
func (s *stamper) join(r *tree.Rel, stamps []tree.Stamp) (*tree.Rel, tree.Stamp) {
	a := s.a
	if ttl := a.View.StateTTL; ttl > 0 && r.Join != plan.JoinNotIn {
		r.TTL, s.applied = &tree.TTLRel{Stamps: stamps}, true
		for i := range stamps {
			end := tree.Call("add", record.TimestampTZ, 0, a.ColumnNode(stamps[1-i].Time, 0), microsNode(ttl))
			r.Preds = append(slices.Clip(r.Preds), tree.Call("lt", record.Boolean, 0, a.ColumnNode(stamps[i].Time, 0), end))
		}
	}
	if r.Join != plan.JoinInner {
		return r, tree.Stamp{}
	}
	st := s.newStamp()
	return tree.Extend(r, a.greatest(st.Tick, stamps[0].Tick, stamps[1].Tick), a.greatest(st.Time, stamps[0].Time, stamps[1].Time)), st
}

// greatest computes column id as the greater one of two others.
func (a *rewriter) greatest(id, x, y int) tree.Item {
	return tree.Item{ID: id, Node: tree.Call("greatest", a.Cols.Of(id).Type, 0, a.ColumnNode(x, 0), a.ColumnNode(y, 0))}
}

func microsNode(us int64) *tree.Node {
	return tree.Constant(record.Value{Type: record.IntervalT, Interval: record.Interval{Micros: us}}, 0)
}

// keyed reports whether an operator with these keys can have a TTL. In a view that closes its windows, a window's state
// lasts until the window is complete, however long its key is quiet.
func (s *stamper) keyed(keys []int) bool {
	return len(keys) > 0 && !(s.a.View.Closes() && slices.ContainsFunc(keys, func(id int) bool {
		info := s.a.Cols.Of(id)
		return info.Timed && (info.Window != nil || s.a.View.Final)
	}))
}

func (s *stamper) expireKeys(r *tree.Rel, keys []int, stamps []tree.Stamp) {
	if s.a.View.StateTTL > 0 && s.keyed(keys) {
		r.TTL, s.applied = &tree.TTLRel{Stamps: stamps}, true
	}
}

// deduplicates reports whether a top-N keeps each key's first row by arrival.
func (s *stamper) deduplicates(t *tree.TopRel, st tree.Stamp) bool {
	id, ok := firstOf(t)
	return ok && (id == st.Tick || s.a.Cols.Of(id).Arrival == st.Time)
}

// firstOf returns the column by which a top-N keeps each key's first row in ascending order, if it does so.
func firstOf(t *tree.TopRel) (id int, ok bool) {
	at := slices.IndexFunc(t.Order, func(k tree.SortColumn) bool { return !slices.Contains(t.Keys, k.ID) })
	if t.Func != plan.RankRowNumber || t.Limit != 1 || t.Offset != 0 || at < 0 || t.Order[at].Desc {
		return 0, false
	}
	return t.Order[at].ID, true
}

// checkTTL rejects a state_ttl that changes nothing although some state grows. It accepts a view with EXISTS or IN, to which earlier
// releases applied the option.
func (p *planner) checkTTL(out *plan.Plan) {
	if p.a.View.StateTTL == 0 || p.a.expires || p.a.spared {
		return
	}
	for _, stage := range out.StateBounds() {
		for _, b := range stage {
			if b != nil && (b.By == "" || !slices.ContainsFunc(out.Stages, readsStream)) {
				p.stop(p.src.Fail(p.a.View.StateTTLAt, syntax.StateParameter,
					"it applies to groupings, DISTINCT, top-N and joins whose inputs are all streams or append-only views; remove the option",
					"state_ttl does not apply to any operator of this view"))
			}
		}
	}
}

func readsStream(s plan.Stage) bool {
	return slices.ContainsFunc(s.Ops, func(op plan.Op) bool { return op.Scan != nil && !op.Scan.Table })
}
