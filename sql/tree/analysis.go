package tree

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/explain"
	"github.com/millrace/millrace/sql/syntax"
)

// Analysis is what all phases know of the statement that is planned.
type Analysis struct {
	Src  *syntax.Source
	Live bool // for a view
	// AsView is set for an ad hoc query whose expressions behave as in a view: a failed call is NULL, and now() advances in steps of plan.NowStep.
	AsView bool
	// DropsMarked says that planner.Rewrite has decided which scans of an AsView query drop late rows. Conditions that are added later do not change that.
	DropsMarked bool
	View        ViewOptions
	ByTick      bool // the view's windows are closed by the tick: see plan.Op's ByTick
	Cols        ColumnTable
	Shared      []*SharedDef // in the order in which they must be built
	Orders      Ordered
	Folder      Folder // nil: nothing is computed while it is planned
	// RowsOf, if not nil, estimates the rows of a stream, table or view.
	RowsOf func(object uint64) int64
	Notes  []string // what was done to the query, for EXPLAIN
	// SharedLabels and FiltersAfterGrouping become the fields of plan.Plan with these names.
	SharedLabels, FiltersAfterGrouping bool
	Client                             *record.Locale // of the client; nil: it has set nothing about times
	// Changes says that it changes rows, and so reads its table even where no row can be found.
	Changes bool
	Shows   bool // the columns go to a client, and nowhere else: see widthOf of package sql
	Joins   bool // the plan is to say what outer joins make NULL: see plan.Plan's Unmatched
	ByKey   bool // a small result that nobody has put in order comes by the key of its rows: see plan.Plan's Order
	Systems bool // there are values of types that only PostgreSQL's catalog has
}

// Ordered is the orders of subqueries in FROM. As in PostgreSQL they hold for a query that only picks from one, and within its
// aggregates that have no order of their own.
type Ordered map[*Rel][]SortColumn

// NewColumn numbers a column of which nothing but its type is known.
func (a *Analysis) NewColumn(name string, t record.Type) int {
	return a.Cols.Add(ColumnInfo{Name: name, Type: t})
}

// Field describes an output: a column as it stands in an object has the type that it was declared with.
func (a *Analysis) Field(name string, id int) record.Field {
	info := a.Cols.Of(id)
	out := record.Field{Name: name, Type: info.Type, Declared: info.Limit}
	if !a.Shows && out.Declared.Kind.OfCatalog() {
		out.Declared = record.Declared{} // what is kept has our own types alone
	}
	if a.Shows && out.Declared.Kind == record.DeclaredNothing {
		out.Declared.Kind = info.Shown
	}
	return out
}

// ColumnNode is column id as an expression.
func (a *Analysis) ColumnNode(id, pos int) *Node { return Column(id, a.Cols.Of(id).Type, pos) }

// Remember notes the order of a subquery that has no LIMIT.
func (a *Analysis) Remember(r *Rel, order []SortColumn) {
	if a.Orders == nil {
		a.Orders = Ordered{}
	}
	if len(order) > 0 {
		a.Orders[r] = order
	}
}

// ApplyCut makes LIMIT and OFFSET part of the tree.
func (a *Analysis) ApplyCut(q *Query) {
	if !q.Cut() {
		q.Sort = nil
		return
	}
	q.Rel = &Rel{Kind: RelTopN, In: []*Rel{q.Rel}, Top: &TopRel{Func: plan.RankRowNumber, Order: q.Sort, Limit: q.Limit, Offset: q.Offset}}
	q.Sort, q.Limit, q.Offset = nil, -1, 0
}

// Text writes an expression with its columns' names.
func (a *Analysis) Text(n *Node) string {
	var names record.Schema
	pos := map[int]int{}
	n.Walk(func(n *Node) bool {
		if _, ok := pos[n.Col]; n.Kind == plan.ExprCol && !ok {
			pos[n.Col] = len(names)
			names = append(names, record.Field{Name: a.Cols.Of(n.Col).Name})
		}
		return true
	})
	return explain.Expr(n.Expr(pos), names)
}

// Note remembers what was done to the query, for EXPLAIN.
func (a *Analysis) Note(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); len(a.Notes) < maxNotes && !slices.Contains(a.Notes, text) {
		a.Notes = append(a.Notes, text)
	}
}

// maxNotes bounds what a plan keeps for EXPLAIN.
const maxNotes = 32

// Query is a checked SELECT: where its rows come from, which columns they have, and in which order which of them are
// wanted.
type Query struct {
	At     int
	Rel    *Rel
	Outs   []Output
	Sort   []SortColumn
	Limit  int64 // -1: none
	Offset int64
}

// Output is one result column.
type Output struct {
	Name    string
	ID      int
	Pos     int
	Literal *Node // NULL, a text or a parameter as it is written, whose type another place may decide; nil: it is none
}

// IDs returns the result's columns, one that is there twice as well.
func (q *Query) IDs() []int {
	out := make([]int, len(q.Outs))
	for i, o := range q.Outs {
		out[i] = o.ID
	}
	return out
}

// Cut tells whether there is LIMIT or OFFSET.
func (q *Query) Cut() bool { return q.Limit >= 0 || q.Offset > 0 }

// Names returns what the result's columns are called.
func (q *Query) Names() []string {
	out := make([]string, len(q.Outs))
	for i, o := range q.Outs {
		out[i] = o.Name
	}
	return out
}

// AppendOnly tells whether no row of r is ever taken back.
func (a *Analysis) AppendOnly(r *Rel) bool {
	if a.Live && slices.ContainsFunc(r.Nodes(), UsesNow) { // time takes them back
		return false
	}
	switch {
	case r.TTL != nil && r.Kind != RelJoin:
		return r.TTL.Deduplicate
	case r.Kind == RelOver && r.Over.Final:
		return a.AppendOnly(r.In[0])
	}
	switch r.Kind {
	case RelScan:
		return !a.Live || r.Scan.Kind != plan.ScanView || r.Scan.Object.Plan != nil && r.Scan.Object.Plan.IsAppendOnly()
	case RelValues, RelTemporal:
		return true
	case RelShared:
		return a.AppendOnly(r.Shared.Def.Rel)
	case RelFilter, RelBarrier, RelExtend, RelEmit, RelUnnest, RelExpand, RelUnion, RelMatch, RelLate:
	case RelWindow:
		if r.Window.Kind == WindowSession {
			return !a.Live
		}
	case RelJoin:
		if r.Join != plan.JoinInner && r.Join != plan.JoinSemi && a.Live {
			return false
		}
	case RelDistinct:
	default:
		return !a.Live
	}
	for _, in := range r.In {
		if !a.AppendOnly(in) {
			return false
		}
	}
	return true
}

// Locale is that in which an ad-hoc query computes, its plain views included.
func (a *Analysis) Locale() *record.Locale {
	if a.Live {
		return nil
	}
	return a.Client
}
