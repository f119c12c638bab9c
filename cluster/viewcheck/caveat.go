package viewcheck

import (
	"math"
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/tree"
)

// caveat is a reason for which a relation of a correct view may differ from the same relation in the ad hoc query.
type caveat struct {
	reason string
	fewer  bool // the view may lack rows that the query has
	more   bool // the view may have rows that the query lacks
	// partial says that the query lacks input. If it may then have wrong rows, agreeing with it does not confirm a row.
	partial bool
	// counters are count(*) columns over the partial input. A row that agrees in one of them has lost no input.
	counters []int
	// exact lists alternative conditions. Among the rows that meet one, the relations are equal despite the caveat.
	exact []region
}

// region is a condition on one column.
type region struct {
	kind   regionKind
	column int
	time   int64
	values []record.Value
}

type regionKind uint8

const (
	after  regionKind = iota // the column is above time
	before                   // the column is below time
	except                   // the column is none of values
)

// blind reports whether a row can be wrong although it agrees with the query. outputs are the columns that are compared.
func (c caveat) blind(outputs tree.IDSet) bool {
	return c.partial && c.fewer && !slices.ContainsFunc(c.counters, func(id int) bool { return outputs[id] })
}

// exactAfter returns c with a further region, unless that is empty.
func (c caveat) exactAfter(column int, time int64) caveat {
	if time == math.MaxInt64 {
		return c
	}
	for _, r := range c.exact {
		if r.kind == after && r.column == column && r.time <= time {
			return c
		}
	}
	c.exact = append(slices.Clip(c.exact), region{kind: after, column: column, time: time})
	return c
}

// exactBefore is exactAfter for an upper bound.
func (c caveat) exactBefore(column int, time int64) caveat {
	if time != math.MinInt64 {
		c.exact = append(slices.Clip(c.exact), region{kind: before, column: column, time: time})
	}
	return c
}

// within keeps the regions and counters of some columns.
func (c caveat) within(columns ...int) caveat {
	c.exact = slices.DeleteFunc(slices.Clone(c.exact), func(r region) bool { return !slices.Contains(columns, r.column) })
	c.counters = slices.DeleteFunc(slices.Clone(c.counters), func(id int) bool { return !slices.Contains(columns, id) })
	return c
}

// byKeys returns the caveat of an operator whose rows for a key depend in any way on its input rows with that key.
func (c caveat) byKeys(keys ...int) caveat {
	c.fewer, c.more, c.counters = true, true, nil
	return c.within(keys...)
}

// copied adds the regions and counters of the columns from[i] to their copies to[i].
func (c caveat) copied(from, to []int) caveat {
	exact, counters := c.exact, c.counters
	for i, id := range from {
		for _, r := range exact {
			if r.column == id {
				r.column = to[i]
				c.exact = append(slices.Clip(c.exact), r)
			}
		}
		if slices.Contains(counters, id) {
			c.counters = append(slices.Clip(c.counters), to[i])
		}
	}
	return c
}

// implied adds the region of a column whose value is at most that of the column high plus slack.
func (c caveat) implied(low, high int, slack int64) caveat {
	for _, r := range c.exact {
		if r.kind == after && r.column == high {
			c = c.exactAfter(low, plus(r.time, slack))
		}
	}
	return c
}

// isExact returns the condition under which the caveat does not apply to a row with some columns.
func (c caveat) isExact(a *tree.Analysis, columns tree.IDSet) *tree.Node {
	alternatives := []*tree.Node{tree.Boolean(false, 0), tree.Boolean(false, 0)}
	for _, r := range c.exact {
		if columns[r.column] {
			alternatives = append(alternatives, r.condition(a.ColumnNode(r.column, 0)))
		}
	}
	return tree.New(plan.ExprCoal, record.Boolean, 0, tree.New(plan.ExprOr, record.Boolean, 0, alternatives...), tree.Boolean(false, 0))
}

func (r region) condition(column *tree.Node) *tree.Node {
	if r.kind == except {
		differs := []*tree.Node{tree.Boolean(true, 0)}
		for _, v := range r.values {
			if v.Null {
				differs = append(differs, tree.Not(tree.IsNull(column)))
			} else {
				differs = append(differs, tree.New(plan.ExprCoal, record.Boolean, 0, compare("ne", column, tree.Constant(v, 0)), tree.Boolean(true, 0)))
			}
		}
		return tree.New(plan.ExprAnd, record.Boolean, 0, differs...)
	}
	if column.Type == record.Date {
		column = tree.Cast(column, record.Timestamp)
	}
	return compare(map[regionKind]string{after: "gt", before: "lt"}[r.kind], column, tree.Constant(record.Value{Type: column.Type, Int: r.time}, 0))
}
