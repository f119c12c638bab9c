package tree

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// ColumnInfo is what is known of a column wherever it goes.
type ColumnInfo struct {
	Origin plan.Origin // of a column as it stands in an object
	Name   string
	Type   record.Type
	Limit  record.Declared     // of a column as it stands in an object, or the width of a number
	Shown  record.DeclaredKind // what an ad-hoc query calls numbers without a limit; see widthOf of package sql
	Window *WindowColumn
	// Char is set for a CHAR that results from a set operation. It has no Limit unless both branches have the same length.
	Char bool
	// Optional is set for a column that is NULL in rows for which an outer join found none of its relation.
	Optional bool
	// Event is set for a column whose stream declares its WATERMARK.
	Event bool
	// Timed is set for a column that is event time or comes from it: once the watermark is at or above it plus lag
	// (microseconds), no row in time changes rows with that value any more.
	Timed bool
	Lag   int64
	Ties  bool // see plan.EventTime
	// Mark is the column with the watermark that the rows of an event column are held against; 0: there is none.
	Mark int
	// Arrival is set for a stream's _time: the column plan.ColArrival of the same records, in views that need it.
	Arrival int
	// ByTick is set for plan.ColArrival and the bounds of windows over it. Their watermark is now().
	ByTick bool
}

// OrderLag returns how far the watermark must be above a time until all rows with that time have arrived, in microseconds.
func (c *ColumnInfo) OrderLag() int64 {
	if c.Ties {
		return Saturated(c.Lag, 1)
	}
	return c.Lag
}

// WindowColumn marks a column that is the bound of a window, through subqueries too.
type WindowColumn struct {
	End    bool  // window_end, else window_start
	Size   int64 // microseconds; 0: it differs (sessions, CUMULATE)
	Slide  int64 // microseconds; size where no two windows overlap; 0: it differs
	Offset int64 // microseconds
	Twin   int   // the other bound; 0: unknown
	// Closes says that the start tells the end: every kind of window but CUMULATE.
	Closes bool
}

// ColumnTable numbers the columns of one statement, from 1.
type ColumnTable struct{ info []ColumnInfo }

// Add numbers a column.
func (t *ColumnTable) Add(c ColumnInfo) int {
	if len(t.info) == 0 {
		t.info = make([]ColumnInfo, 1, 64)
	}
	t.info = append(t.info, c)
	return len(t.info) - 1
}

// Of returns what is known of a column, to be changed in place.
func (t *ColumnTable) Of(id int) *ColumnInfo { return &t.info[id] }

// IDSet is a set of columns.
type IDSet map[int]bool

// SetOf makes a set.
func SetOf(ids []int) IDSet {
	out := make(IDSet, len(ids))
	for _, id := range ids {
		out[id] = true
	}
	return out
}

// AddNode adds the columns that n names.
func (s IDSet) AddNode(n *Node) {
	n.Walk(func(n *Node) bool {
		if n.Kind == plan.ExprCol {
			s[n.Col] = true
		}
		return true
	})
}

// AddAll adds ids.
func (s IDSet) AddAll(ids []int) {
	for _, id := range ids {
		s[id] = true
	}
}

// HasAll tells whether ids are all in s.
func (s IDSet) HasAll(ids []int) bool {
	for _, id := range ids {
		if !s[id] {
			return false
		}
	}
	return true
}

// Within tells whether n uses columns of s alone.
func (s IDSet) Within(n *Node) bool {
	ok := true
	n.Walk(func(n *Node) bool {
		if n.Kind == plan.ExprCol && !s[n.Col] {
			ok = false
		}
		return ok
	})
	return ok
}

// Touches tells whether n uses a column of s.
func (s IDSet) Touches(n *Node) bool {
	found := false
	n.Walk(func(n *Node) bool {
		if n.Kind == plan.ExprCol && s[n.Col] {
			found = true
		}
		return !found
	})
	return found
}

// SortColumn is a column of ORDER BY.
type SortColumn struct {
	ID         int
	Desc       bool
	NullsFirst bool
}

// OrderIDs returns the columns of an order.
func OrderIDs(order []SortColumn) []int {
	var out []int
	for _, k := range order {
		out = append(out, k.ID)
	}
	return out
}

// Unique returns ids without repetitions, in order.
func Unique(ids []int) []int {
	var out []int
	for _, id := range ids {
		if !slices.Contains(out, id) {
			out = append(out, id)
		}
	}
	return out
}
