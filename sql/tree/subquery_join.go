package tree

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
)

// Subquery is a subquery of an expression: a join that is still to be put under the operator which evaluates the
// expression. Its result is the column id.
type Subquery struct {
	Rel *Rel
	ID  int   // 0: it gives no column (EXISTS, IN in WHERE)
	Out int   // the subquery's own column
	Row []int // all of them
	// Rows says how many rows a scalar subquery has, where it may have several, and count is its column in Rel once they are counted.
	Rows, count int
	// Kind is inner for a scalar; semi, anti and not_in for conditions in WHERE. key is what IN compares.
	Kind  plan.JoinKind
	Order []SortColumn // of the subquery, where it has no LIMIT
	Key   *Node        // x = column; nil: none
	Preds []*Node
	Pos   int
	What  string
	// Volatile is set instead of all above but id, for a function whose value is a column of its own.
	Volatile *Node
}

// ApplySubqueries joins the subqueries to r.
func (a *Analysis) ApplySubqueries(r *Rel, subs []*Subquery) (*Rel, error) {
	for _, p := range subs {
		var err error
		if r, err = a.applySubquery(r, p); err != nil {
			if u, ok := err.(*NotDecorrelated); ok {
				err = a.Src.Unsupported(p.Pos, u.Hint, "%s", u.What)
			}
			return nil, err
		}
	}
	return r, nil
}

func (a *Analysis) applySubquery(r *Rel, p *Subquery) (*Rel, error) {
	if p.Volatile != nil {
		return Volatile(r, Item{p.ID, p.Volatile}), nil
	}
	if p.Rel.Free() && p.Rel.volatile() {
		return nil, &NotDecorrelated{What: volatileDependent, Hint: "compute it in the outer query"}
	}
	if a.pairsByTTL(r, p) {
		return a.splitByExistence(r, p)
	}
	scalar := p.Kind == plan.JoinInner
	if single := singleRowOf(p.Rel); single != nil && (!scalar || single.filtered()) {
		return a.applySingle(r, p, single)
	}
	d := &decorrelation{a: a, exists: !scalar, bare: !scalar && p.Key == nil && len(p.Preds) == 0}
	inside, err := d.pull(p.Rel)
	if _, ok := err.(*NotDecorrelated); ok {
		return a.applyDependent(r, p)
	}
	preds := append(slices.Clone(p.Preds), d.preds...)
	key := p.Key
	if len(d.items) > 0 { // columns that outer ones make: x = (outer + 1)
		for i := range preds {
			preds[i] = d.inline(preds[i])
		}
		if key != nil {
			key = d.inline(key)
		}
	}
	if !scalar {
		if key != nil {
			preds = append([]*Node{key}, preds...)
		}
		return Join(p.Kind, r, inside, preds...), nil
	}
	return a.applyScalar(r, p, d, inside, preds)
}

// ManyRows says that a subquery of one value may have several rows.
func (a *Analysis) ManyRows(p *Subquery) error {
	return a.Src.Fail(p.Pos, syntax.StateCardinality, "use an aggregate in the subquery, or add LIMIT 1", "subquery used as an expression may return more than one row")
}

// counted makes one row of a scalar subquery's: some value, and how many there are.
func (a *Analysis) counted(p *Subquery) (*Subquery, error) {
	if p.Rows == 0 || p.count != 0 {
		return nil, a.ManyRows(p)
	}
	value := a.ColumnNode(p.Out, p.Pos)
	some := &Aggregate{ID: a.NewColumn(a.Cols.Of(p.Out).Name, value.Type), Name: "first(" + a.Text(value) + ")", Func: plan.AggFirst, Arg: value, Type: value.Type}
	rows := &Aggregate{ID: a.NewColumn("count(*)", record.BigInt), Name: "count(*)", Func: plan.AggCountStar, Type: record.BigInt}
	one := *p
	one.Rel = &Rel{Kind: RelAggregate, In: []*Rel{p.Rel}, Agg: &AggregateRel{Aggs: []*Aggregate{some, rows}, Global: true}}
	one.Out, one.count = some.ID, rows.ID
	return &one, nil
}

// items are the columns that a scalar subquery gives, made of its own.
func (p *Subquery) items(value func(out int) *Node) []Item {
	out := []Item{{p.ID, value(p.Out)}}
	switch {
	case p.count != 0:
		out = append(out, Item{p.Rows, value(p.count)})
	case p.Rows != 0:
		out = append(out, Item{p.Rows, BigInt(1, p.Pos)})
	}
	return out
}

// besideOne joins the one row of a subquery to r's. In an ad-hoc query what is computed of it comes after the join: as in PostgreSQL, a division by
// zero is no error where there is no row to need it.
func (a *Analysis) besideOne(r, one *Rel) *Rel {
	var computed [][]Item
	for !a.Live && one.Kind == RelExtend {
		computed = append(computed, one.Items)
		one = one.In[0]
	}
	out := Join(plan.JoinInner, r, one)
	for _, items := range slices.Backward(computed) {
		out = Extend(out, items...)
	}
	return out
}

// applyScalar joins a subquery that gives at most one row for each row of r; none means NULL, or what an aggregate is
// over no rows (the count of nothing is 0).
func (a *Analysis) applyScalar(r *Rel, p *Subquery, d *decorrelation, inside *Rel, preds []*Node) (*Rel, error) {
	if !inside.AtMostOne(boundBy(preds, SetOf(inside.Outs()))) {
		one, err := a.counted(p)
		if err != nil {
			return nil, err
		}
		return a.applySubquery(r, one)
	}
	value := func(out int) *Node { return d.inline(a.ColumnNode(out, p.Pos)) }
	if len(preds) == 0 && inside.exactlyOne() {
		return Extend(a.besideOne(r, inside), p.items(value)...), nil
	}
	if len(d.empty) == 0 && len(d.items) == 0 {
		return Extend(Join(plan.JoinLeft, r, inside, preds...), p.items(value)...), nil
	}
	found := a.NewColumn("found", record.Boolean)
	inside = Extend(inside, Item{found, Boolean(true, p.Pos)})
	return Extend(Join(plan.JoinLeft, r, inside, preds...), p.items(func(out int) *Node {
		v := value(out)
		none := Null(v.Type, p.Pos)
		if len(d.empty) > 0 {
			none = d.overNothing(inside, a.ColumnNode(out, p.Pos))
		}
		return New(plan.ExprCase, v.Type, p.Pos, IsNull(a.ColumnNode(found, p.Pos)), none, v)
	})...), nil
}

// boundBy returns those of the columns mine that the conditions equate with others.
func boundBy(preds []*Node, mine IDSet) IDSet {
	bound := IDSet{}
	for _, n := range preds {
		if n.Kind != plan.ExprCall || n.Func != "eq" {
			continue
		}
		for i, side := range n.Args {
			if side.Kind == plan.ExprCol && mine[side.Col] && !mine.Touches(n.Args[1-i]) {
				bound[side.Col] = true
			}
		}
	}
	return bound
}

const volatileDependent = "volatile functions such as random() are not supported in a correlated subquery"
