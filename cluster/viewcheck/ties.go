package viewcheck

import (
	"context"
	"math"
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/planner"
	"github.com/millrace/millrace/sql/tree"
)

// An operator breaks ties by the other columns of its input, whose order depends on the plan. The view and the query may therefore both be right,
// and still differ.

// maxTiedKeys bounds the keys with ties that a caveat lists. With more, it applies to all keys.
const maxTiedKeys = 256

// tieable returns the operators whose result can depend on how they break ties.
func (q *query) tieable() (out []*tree.Rel) {
	q.WalkAll(q.computed.Rel, func(r *tree.Rel) {
		if r.Kind == tree.RelTopN && r.Top.Func == plan.RankRowNumber || r.Kind == tree.RelOver && slices.ContainsFunc(r.Over.Funcs, ordersPeers) ||
			r.Kind == tree.RelAsOf || r.Kind == tree.RelTemporal && r.Temporal.ByTime {
			out = append(out, r)
		}
	})
	return out
}

// ordersPeers reports whether a window function depends on the order of rows that are equal in its ORDER BY.
func ordersPeers(f *tree.OverCall) bool {
	if f.Agg == nil {
		return !slices.Contains([]string{"rank", "dense_rank", "percent_rank", "cume_dist"}, f.Name)
	}
	return f.Frame.Mode == "rows" || plan.Agg{Func: f.Agg.Func}.KeepsValues()
}

// findTies returns an entry for each tieable operator whose input has ties. It has the values of the operator's first key among them, or is
// nil if there is no key or they are too many.
func (v *verification) findTies(ctx context.Context) (map[int][]record.Value, error) {
	tied := map[int][]record.Value{}
	for i := 0; ; i++ {
		q, err := v.bind()
		if err != nil || q.computed == nil || i == len(q.tieable()) {
			return tied, err
		}
		ties, keys := q.tiesOf(q.tieable()[i])
		key := q.NewColumn("key", record.Boolean)
		if len(keys) == 0 {
			ties = tree.Extend(ties, tree.Item{ID: key, Node: tree.Boolean(true, 0)})
		} else {
			key = keys[0]
		}
		p, err := planner.Select(&q.Analysis, &tree.Query{
			Rel: &tree.Rel{Kind: tree.RelDistinct, In: []*tree.Rel{ties}, Cols: []int{key}}, Outs: []tree.Output{{Name: "key", ID: key}}, Limit: maxTiedKeys + 1,
		})
		if err != nil {
			return nil, err
		}
		var values []record.Value
		err = v.run(ctx, p, func(d *record.Delta) error {
			for row := range d.N {
				values = append(values, cloned(d.Cols[0].Value(row)))
			}
			return nil
		})
		switch {
		case err != nil:
			return nil, err
		case len(values) == 0:
		case len(keys) == 0 || len(values) > maxTiedKeys || values[0].Type.IsArray() || values[0].Type == record.Row || values[0].Type == record.Geometry:
			tied[i] = nil
		default:
			tied[i] = values
		}
	}
}

// tiesOf returns a relation with a row for each set of peers whose order matters to an operator, and its columns with the operator's keys.
func (q *query) tiesOf(r *tree.Rel) (ties *tree.Rel, keys []int) {
	in, order := r.In[len(r.In)-1], []int(nil)
	switch r.Kind {
	case tree.RelTopN:
		keys, order = r.Top.Keys, tree.OrderIDs(r.Top.Order)
		if t := r.Top; len(order) > 0 && t.Limit >= 0 && max(t.Limit, t.Offset) < math.MaxInt64/2 {
			return q.tiesOfTop(r), keys
		}
	case tree.RelOver:
		keys, order = r.Over.Keys, tree.OrderIDs(r.Over.Order)
	case tree.RelAsOf:
		keys, order = r.AsOf.Keys[1], r.AsOf.Time[1:]
	case tree.RelTemporal:
		order = []int{r.Temporal.RightTime}
		left, right := tree.SetOf(r.In[0].Outs()), tree.SetOf(in.Outs())
		for _, p := range r.Preds {
			for side := 0; p.Func == "eq" && side < 2; side++ {
				if column := p.Args[side]; column.Kind == plan.ExprCol && right[column.Col] && left.Within(p.Args[1-side]) {
					order = append(order, column.Col)
				}
			}
		}
	}
	peers := q.count(nil)
	return tree.Filter(groupBy(in, slices.Concat(keys, order), peers), compare("gt", q.ColumnNode(peers.ID, 0), tree.BigInt(1, 0))), keys
}

// tiesOfTop is tiesOf for a top-N. Unless its row numbers are used, only the peers matter of which it keeps some and drops others.
func (q *query) tiesOfTop(r *tree.Rel) *tree.Rel {
	t, rank, peers := r.Top, q.NewColumn("rank", record.BigInt), q.count(nil)
	ranked := &tree.Rel{Kind: tree.RelTopN, In: r.In, Top: &tree.TopRel{Func: plan.RankRank, Keys: t.Keys, Order: t.Order, Limit: t.Offset + t.Limit, Place: rank}}
	first, count := q.ColumnNode(rank, 0), q.ColumnNode(peers.ID, 0)
	straddles := func(place int64) *tree.Node {
		return tree.New(plan.ExprAnd, record.Boolean, 0, compare("le", first, tree.BigInt(place, 0)), compare("gt", arithmetic("add", first, count), tree.BigInt(place+1, 0)))
	}
	matters := tree.New(plan.ExprOr, record.Boolean, 0, straddles(t.Offset), straddles(t.Offset+t.Limit))
	used := tree.SetOf(q.computed.IDs())
	q.computed.Rel.Uses(used)
	for _, d := range q.Shared {
		d.Rel.Uses(used)
		used.AddAll(d.Cols)
	}
	if t.Place != 0 && used[t.Place] {
		matters = compare("gt", count, tree.BigInt(1, 0))
	}
	return tree.Filter(groupBy(ranked, append(slices.Clone(t.Keys), rank), peers), matters)
}

// tieCaveat returns the caveat of an operator for its entry in the result of findTies.
func tieCaveat(r *tree.Rel, values []record.Value) caveat {
	c := unsure("the query does not determine the order of tied rows")
	if values == nil {
		return c
	}
	var keys []int
	switch r.Kind {
	case tree.RelTopN:
		keys = r.Top.Keys
	case tree.RelOver:
		keys = r.Over.Keys
	case tree.RelAsOf:
		keys = r.AsOf.Keys[0]
	}
	c.exact = []region{{kind: except, column: keys[0], values: values}}
	return c
}

func cloned(v record.Value) record.Value {
	v.Bytes = slices.Clone(v.Bytes)
	return v
}
