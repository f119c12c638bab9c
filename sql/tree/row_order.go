package tree

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// Operators do not preserve the order of rows, but queries that are written for PostgreSQL rely on the order of set-returning
// functions, VALUES and sorted subqueries. A clause that can reveal that order therefore sorts by hidden columns. They are added
// on demand, so other queries pay nothing.

// RowOrder returns the order in which PostgreSQL produces the rows of r, or nil if that is arbitrary. It may add columns to r.
func (a *Analysis) RowOrder(r *Rel) []SortColumn {
	order := a.Orders[r]
	if order == nil {
		order = a.deriveOrder(r)
	}
	if len(order) == 0 || !SetOf(r.Outs()).HasAll(OrderIDs(order)) { // decorrelation can move a column above r
		return nil
	}
	return order
}

func (a *Analysis) deriveOrder(r *Rel) []SortColumn {
	switch r.Kind {
	case RelFilter, RelExtend, RelVolatile, RelAsOf, relApply:
		return a.RowOrder(r.In[0])
	case RelValues:
		return a.valuesOrder(r)
	case RelUnnest:
		if u := *r.Unnest; u.Ordinality == 0 {
			u.Ordinality, r.Unnest = a.NewColumn("ordinality", record.BigInt), &u
		}
		return nestedOrder(r.In[0], a.RowOrder(r.In[0]), ascending(r.Unnest.Ordinality))
	case RelJoin:
		if LeftOnly(r.Join) {
			return a.RowOrder(r.In[0])
		}
		return nestedOrder(r.In[0], a.RowOrder(r.In[0]), a.RowOrder(r.In[1]))
	case RelTopN:
		if r.Top.Limit != 1 {
			return r.Top.Order
		}
	case RelOver:
		if below := a.RowOrder(r.In[0]); below != nil {
			return ThenBy(ThenBy(ascending(r.Over.Keys...), r.Over.Order), below)
		}
	case RelUnion:
		return a.unionOrder(r)
	case RelShared:
		return a.sharedOrder(r.Shared)
	}
	return nil
}

func ascending(ids ...int) (order []SortColumn) {
	for _, id := range ids {
		order = append(order, SortColumn{ID: id})
	}
	return order
}

// ThenBy returns an order whose ties are broken by another one.
func ThenBy(first, then []SortColumn) []SortColumn {
	have := SetOf(OrderIDs(first))
	return slices.Concat(first, slices.DeleteFunc(slices.Clone(then), func(k SortColumn) bool { return have[k.ID] }))
}

// nestedOrder returns the order of a loop over inner rows for each row of r. If r has no order, any that keeps the inner rows of
// each of its rows together will do.
func nestedOrder(r *Rel, outer, inner []SortColumn) []SortColumn {
	if outer == nil && inner != nil {
		outer = ascending(r.identity()...)
	}
	return ThenBy(outer, inner)
}

// identity returns columns that distinguish the rows of r, as far as any are known.
func (r *Rel) identity() (ids []int) {
	switch r.Kind {
	case RelScan:
		for _, name := range plan.Arrival {
			if at := slices.Index(r.Scan.Names, name); at >= 0 && r.Scan.Kind == plan.ScanStream {
				ids = append(ids, r.Scan.Cols[at])
			}
		}
		if r.Scan.Kind == plan.ScanView {
			for _, k := range r.Scan.Object.Key {
				ids = append(ids, r.Scan.Cols[k])
			}
		}
	case RelAggregate:
		return r.Agg.Keys
	case RelDistinct:
		return r.Cols
	case RelJoin:
		if ids = r.In[0].identity(); !LeftOnly(r.Join) {
			ids = slices.Concat(ids, r.In[1].identity())
		}
	case RelFilter, RelExtend, RelVolatile, RelTopN, RelOver, RelWindow, RelTemporal, RelAsOf:
		return r.In[0].identity()
	}
	return ids
}

func (a *Analysis) valuesOrder(r *Rel) []SortColumn {
	if len(r.Values.Rows) < 2 {
		return nil
	}
	id := a.NewColumn("ordinality", record.BigInt)
	numbered := &ValuesRel{Cols: append(slices.Clip(r.Values.Cols), id)}
	for i, row := range r.Values.Rows {
		numbered.Rows = append(numbered.Rows, append(slices.Clip(row), BigInt(int64(i+1), 0)))
	}
	r.Values = numbered
	a.Remember(r, ascending(id))
	return a.Orders[r]
}

// unionOrder orders the rows by their branch, and then by each branch's order, whose columns are NULL in the other branches.
func (a *Analysis) unionOrder(r *Rel) []SortColumn {
	orders := make([][]SortColumn, len(r.In))
	for i, in := range r.In {
		if orders[i] = a.RowOrder(in); orders[i] == nil && !in.AtMostOne(IDSet{}) {
			return nil
		}
	}
	b, items := *r.Branches, make([][]Item, len(r.In))
	b.From = slices.Clone(b.From)
	var order []SortColumn
	add := func(k SortColumn, t record.Type, value func(branch int) *Node) {
		k.ID = a.NewColumn("ordinality", t)
		order, b.Cols = append(order, k), append(slices.Clip(b.Cols), k.ID)
		for i := range items {
			id := a.NewColumn("ordinality", t)
			items[i], b.From[i] = append(items[i], Item{id, value(i)}), append(slices.Clip(b.From[i]), id)
		}
	}
	add(SortColumn{}, record.BigInt, func(branch int) *Node { return BigInt(int64(branch+1), 0) })
	for i := range orders {
		for _, k := range orders[i] {
			n := a.ColumnNode(k.ID, 0)
			add(k, n.Type, func(branch int) *Node {
				if branch == i {
					return n
				}
				return Null(n.Type, 0)
			})
		}
	}
	r.Branches, r.In = &b, slices.Clone(r.In)
	for i := range items {
		r.In[i] = Extend(r.In[i], items[i]...)
	}
	a.Remember(r, order)
	return order
}

// sharedOrder adds the columns of a shared query's order to all of its uses.
func (a *Analysis) sharedOrder(use *SharedRel) []SortColumn {
	def := use.Def
	order := slices.Clone(a.RowOrder(def.Rel))
	for i, k := range order {
		if !slices.Contains(def.Cols, k.ID) {
			def.Cols = append(slices.Clip(def.Cols), k.ID)
			for _, u := range def.bound {
				u.Cols = append(slices.Clip(u.Cols), a.NewColumn(a.Cols.Of(k.ID).Name, a.Cols.Of(k.ID).Type))
			}
		}
		order[i].ID = use.Cols[slices.Index(def.Cols, k.ID)]
	}
	return order
}

// ElementOrder returns the order that breaks the ties of ORDER BY, if the elements of one call of a set-returning function tie.
func (a *Analysis) ElementOrder(r *Rel, sort []SortColumn) []SortColumn {
	used, in := SetOf(OrderIDs(sort)), r
	for ; in.Kind == RelFilter || in.Kind == RelExtend || in.Kind == RelVolatile; in = in.In[0] {
		for _, it := range in.Items {
			if used[it.ID] {
				used.AddNode(it.Node)
			}
		}
	}
	if in.Kind != RelUnnest || used[in.Unnest.Ordinality] || slices.ContainsFunc(in.Unnest.Outs, func(id int) bool { return used[id] }) {
		return nil
	}
	return a.RowOrder(r)
}

// ListsElementsOf reports whether the aggregate lists the rows of r in the order in which a set-returning function produces them, without ties.
func (a *Aggregate) ListsElementsOf(r *Rel) bool {
	if a.Distinct || !slices.Contains([]plan.AggFunc{plan.AggArrayAgg, plan.AggStringAgg, plan.AggJSONBAgg, plan.AggJSONBObjectAgg}, a.Func) {
		return false
	}
	var ordinals []int
	for ; r.Kind == RelFilter || r.Kind == RelExtend || r.Kind == RelUnnest; r = r.In[0] {
		if r.Kind == RelUnnest {
			ordinals = slices.Insert(ordinals, 0, r.Unnest.Ordinality)
		}
	}
	identity := r.identity()
	unique := r.Kind == RelValues && len(r.Values.Rows) == 1 ||
		r.Kind == RelScan && len(identity) > 0 && !slices.ContainsFunc(plan.Arrival[:], func(name string) bool { return r.Scan.Object.Columns.Index(name) >= 0 })
	return unique && len(ordinals) > 0 && slices.EqualFunc(a.Order, slices.Concat(identity, ordinals), func(k OrderNode, id int) bool {
		return k.Node.Kind == plan.ExprCol && k.Node.Col == id && !k.Desc
	})
}
