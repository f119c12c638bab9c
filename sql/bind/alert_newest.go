package bind

import (
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// OverNewest returns the statement over the newest window of each key, where its query reads a view of windows as it stands; else nil. The rows of
// windows that are over stay for ever, so nothing that they begin would be resolved, and who asks for hosts whose p99 is above 500 means how it is now.
func OverNewest(s *syntax.CreateAlert, c sql.Catalog) *syntax.CreateAlert {
	q := s.Query
	if q.Set != nil || len(q.With) > 0 || q.Distinct || len(q.GroupBy) > 0 || len(q.From) != 1 {
		return nil
	}
	f := q.From[0]
	if f.Kind != syntax.FromRelation || f.AsOf != nil || f.Past != nil {
		return nil
	}
	o, ok := c.Lookup(f.Name)
	if !ok || o.Plan == nil {
		return nil
	}
	column := func(i int) syntax.Expr { return &syntax.ColumnRef{At: f.At, Name: o.Columns[i].Name} }
	newest := &syntax.Select{Base: q.Base, At: q.At, Items: []syntax.SelectItem{{Expr: &syntax.Star{At: f.At}}}}
	end, times := -1, map[int]bool{}
	for _, t := range o.Plan.Times {
		times[t.Col] = true
		if t.Window != nil && (end < 0 || t.Window.End) {
			end = t.Col
		}
	}
	if end < 0 {
		return nil
	}
	for _, k := range o.Plan.Key {
		if !times[k] {
			newest.On = append(newest.On, column(k))
			newest.OrderBy = append(newest.OrderBy, syntax.OrderItem{Expr: column(k)})
		}
	}
	newest.OrderBy = append(newest.OrderBy, syntax.OrderItem{Expr: column(end), Desc: true, NullsFirst: true})
	if newest.Distinct = len(newest.On) > 0; !newest.Distinct {
		newest.Limit = &syntax.Constant{At: f.At, Kind: syntax.LitNumber, Text: "1"}
	}

	// The view's name, or its alias, goes on to mean its rows in the rest of the query.
	view := *f
	view.Alias, view.Columns = "", nil
	newest.From = []*syntax.FromItem{&view}
	again, over := *s, *q
	over.From = []*syntax.FromItem{{At: f.At, Kind: syntax.FromSubquery, Sub: newest, Alias: syntax.TableName(f), Columns: f.Columns}}
	again.Query = &over
	return &again
}
