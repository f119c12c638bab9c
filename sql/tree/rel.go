package tree

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
)

// A checked query is a tree of relations over numbered columns. A column keeps its number wherever it goes, so that an
// expression means the same at any height of the tree: predicates move down and subqueries turn into joins without
// being rewritten. Which columns an operator really carries is decided when package planner cuts stages.

// RelKind says which part of a Rel is set.
type RelKind uint8

const (
	RelScan RelKind = iota
	RelValues
	RelFilter
	RelBarrier // has its input's rows; only leakproof conditions move below it
	RelExtend
	RelWindow
	RelAggregate
	RelExpand
	RelJoin
	RelTemporal
	RelUnion
	RelSetOp
	RelDistinct
	RelTopN
	RelOver
	RelUnnest
	RelShared
	RelEmit
	RelLate
	relApply
	RelReached
	RelVolatile
	RelRecursive
	RelWorking
	RelAsOf
	RelMatch
)

// Rel is one operator of a checked query. The tree belongs to one statement; pushing predicates down changes it.
type Rel struct {
	Kind      RelKind
	In        []*Rel
	Scan      *ScanRel
	Values    *ValuesRel
	Preds     []*Node // of a filter, a join and a temporal join
	Items     []Item  // of extend and volatile; of reached: whether now() has reached a time
	Window    *WindowRel
	Agg       *AggregateRel
	Expand    *ExpandRel
	Join      plan.JoinKind
	Method    plan.JoinMethod // of a join and a temporal join in a view
	Temporal  *TemporalRel
	AsOf      *AsOfRel     // with Join, which is inner or left
	Branches  *BranchesRel // of union and set operations
	Cols      []int        // of distinct: what makes rows differ; of emit: the window's end alone
	Top       *TopRel
	Over      *OverRel
	Unnest    *UnnestRel
	Shared    *SharedRel
	Late      *LateRel
	TTL       *TTLRel
	Match     *MatchRel
	apply     *applyRel
	Auxiliary bool // of distinct and a join; see plan.Op
	Few       bool // of distinct: it is known to have few values

	Recursion *Recursion
}

// Item is a computed column.
type Item struct {
	ID   int
	Node *Node
}

// Scanned is what planning needs to know of a stream, view or table that is read.
type Scanned struct {
	ID      uint64
	Name    string
	Table   bool
	Columns record.Schema // without hidden ones
	Key     []int         // of a view or table: what identifies a row; nil: nothing
	Primary []int         // of a table: its primary key, which may be another one; nil: it has none
	Plan    *plan.Plan    // of a view or table; nil: it isn't known
	Indexes []Index
	// Of a topic with more partitions than the cluster: how many they are, and the streams beside this one that have its records.
	Partitions uint32
	Lanes      []uint64
	Widened    bool // of a stream: it has gained partitions
}

// ScanRel reads a stream, view or table, the records that a stream couldn't decode, or a relation of PostgreSQL's catalog.
type ScanRel struct {
	Kind   plan.ScanKind
	Object *Scanned
	Cols   []int
	Names  []string // as they are scanned
	Mark   int      // the column with the watermark; 0: none
	Event  int      // the event time column; 0: none
	Drop   bool     // rows at or below the watermark are dropped: an interval join reads it
	AsOf   uint64   // the tick that is read; 0: the statement's

	Aborted bool // see plan.Scan.Aborted
}

// ValuesRel is rows that are written in the statement.
type ValuesRel struct {
	Cols []int
	Rows [][]*Node
}

// WindowKind is a function of FROM that makes windows.
type WindowKind string

const (
	WindowTumble   WindowKind = "tumble"
	WindowHop      WindowKind = "hop"
	WindowCumulate WindowKind = "cumulate"
	WindowSession  WindowKind = "session"
)

// WindowRel puts rows into windows by a column's time. Sizes are microseconds.
type WindowRel struct {
	Kind          WindowKind
	Time          int
	Mark          int  // 0: nothing is late
	ByTick        bool // Time is plan.ColArrival, so the tick closes the windows
	Size, Slide   int64
	Offset        int64
	Keys          []int // of a session
	KeysFromGroup bool  // SESSION without keys: those of the GROUP BY
	Start, End    int
	At            int
}

// TemporalRel joins each row of the left side with what matches it on the right at its time.
type TemporalRel struct {
	Outer     bool
	ByTime    bool
	LeftTime  int
	RightTime int
}

// AsOfRel joins each left row with the nearest right row of equal keys; see plan.AsOfJoin. Pairs are left, then right.
type AsOfRel struct {
	Keys            [2][]int
	Time            [2]int
	Forward, Strict bool
	Row             []int // the right columns, as in TopRel
}

// BranchesRel is UNION, INTERSECT or EXCEPT: Cols[i] is column From[b][i] of branch b.
type BranchesRel struct {
	Kind syntax.SetKind
	All  bool
	Cols []int
	From [][]int
}

// TopRel keeps the first rows of each group.
type TopRel struct {
	Func   plan.RankFunc
	Keys   []int
	Order  []SortColumn
	Limit  int64
	Offset int64
	Place  int // 0: nobody asked for it
	// Row has the input columns by which the operator breaks ties, in their order. The planner sets it in a query with Analysis.AsView.
	Row []int
}

// UnnestRel calls a function that gives rows, for each row of its input.
type UnnestRel struct {
	Func       string
	Args       []*Node
	Parts      []plan.UnnestPart // of plan.RowsFrom
	Outs       []int
	Ordinality int
	Outer      bool
	Distinct   bool // the function returns no row twice for one input row
	Level      int  // of a select list's: above those that its arguments call
}

// SharedRel is one use of a query that is used more than once.
type SharedRel struct {
	Def  *SharedDef
	Cols []int // this use's number of Def.Cols[i]
}

// SharedDef is a query that more than one place reads; it is computed once.
type SharedDef struct {
	Name  string
	Rel   *Rel
	Cols  []int
	Uses  int
	Outer bool // an outer query that a domain is made of: see dependent.go
	Need  map[int]bool
	Size  int          // relations of the tree, those of shared queries counted for each use
	bound []*SharedRel // the uses that binding has created
}

// Outs returns the columns that r gives.
func (r *Rel) Outs() []int {
	switch r.Kind {
	case RelScan:
		if r.Scan.Mark != 0 {
			return append(slices.Clone(r.Scan.Cols), r.Scan.Mark)
		}
		return r.Scan.Cols
	case RelValues:
		return r.Values.Cols
	case RelExtend, RelReached, RelVolatile:
		out := slices.Clone(r.In[0].Outs())
		for _, it := range r.Items {
			out = append(out, it.ID)
		}
		return out
	case RelWindow:
		return append(slices.Clone(r.In[0].Outs()), r.Window.Start, r.Window.End)
	case RelAggregate:
		out := slices.Clone(r.Agg.Keys)
		for _, a := range r.Agg.Aggs {
			out = append(out, a.ID)
		}
		return out
	case RelExpand:
		return append(append(slices.Clone(r.In[0].Outs()), r.Expand.Out...), r.Expand.Grouping)
	case RelJoin:
		if LeftOnly(r.Join) {
			return r.In[0].Outs()
		}
		return append(slices.Clone(r.In[0].Outs()), r.In[1].Outs()...)
	case RelTemporal, RelAsOf:
		return append(slices.Clone(r.In[0].Outs()), r.In[1].Outs()...)
	case RelUnion, RelSetOp, RelRecursive:
		return r.Branches.Cols
	case RelMatch:
		return r.Match.outs()
	case RelWorking:
		return r.Recursion.Cols
	case RelDistinct:
		return r.Cols
	case RelTopN:
		if r.Top.Place != 0 {
			return append(slices.Clone(r.In[0].Outs()), r.Top.Place)
		}
	case RelOver:
		out := slices.Clone(r.In[0].Outs())
		for _, f := range r.Over.Funcs {
			out = append(out, f.ID)
		}
		return out
	case RelUnnest:
		out := append(slices.Clone(r.In[0].Outs()), r.Unnest.Outs...)
		if r.Unnest.Ordinality != 0 {
			out = append(out, r.Unnest.Ordinality)
		}
		return out
	case RelShared:
		return r.Shared.Cols
	case relApply:
		return append(slices.Clone(r.In[0].Outs()), r.apply.cols...)
	case RelLate:
		if r.Late.Start != 0 {
			return append(slices.Clone(r.In[0].Outs()), r.Late.Start, r.Late.End)
		}
	}
	return r.In[0].Outs()
}

// LeftOnly tells whether a join gives the left side's columns alone.
func LeftOnly(k plan.JoinKind) bool {
	return k == plan.JoinSemi || k == plan.JoinAnti || k == plan.JoinNotIn
}

// Nodes returns the expressions that r itself evaluates.
func (r *Rel) Nodes() []*Node {
	out := slices.Clone(r.Preds)
	for _, it := range r.Items {
		out = append(out, it.Node)
	}
	if r.Values != nil {
		for _, row := range r.Values.Rows {
			out = append(out, row...)
		}
	}
	if r.Unnest != nil {
		out = append(out, r.Unnest.Args...)
	}
	if r.Agg != nil {
		for _, a := range r.Agg.Aggs {
			a.Each(func(n **Node) { out = append(out, *n) })
		}
	}
	if r.Match != nil {
		r.Match.Each(func(n **Node) { out = append(out, *n) })
	}
	return out
}

// Names calls fn for each column that an expression of the tree names.
func (r *Rel) Names(fn func(id int)) {
	for _, n := range r.Nodes() {
		n.Walk(func(n *Node) bool {
			if n.Kind == plan.ExprCol {
				fn(n.Col)
			}
			return true
		})
	}
	for _, in := range r.In {
		in.Names(fn)
	}
}

// NamesAny tells whether an expression of the tree names one of the columns.
func (r *Rel) NamesAny(ids IDSet) bool {
	found := false
	r.Names(func(id int) { found = found || ids[id] })
	return found
}

// Free tells whether the tree uses a column that it doesn't have itself: one of an outer query.
func (r *Rel) Free() bool {
	if r.Kind == RelMatch { // its expressions are over columns of its own, and its input is never correlated
		return false
	}
	have := IDSet{}
	for _, in := range r.In {
		if in.Free() {
			return true
		}
		have.AddAll(in.Outs())
	}
	for _, n := range r.Nodes() {
		if !have.Within(n) {
			return true
		}
	}
	return false
}

// Filter is in's rows for which all of preds are true.
func Filter(in *Rel, preds ...*Node) *Rel {
	if len(preds) == 0 {
		return in
	}
	return &Rel{Kind: RelFilter, In: []*Rel{in}, Preds: preds}
}

// Extend is in with columns that are computed of its own.
func Extend(in *Rel, items ...Item) *Rel {
	if len(items) == 0 {
		return in
	}
	return &Rel{Kind: RelExtend, In: []*Rel{in}, Items: items}
}

// Join joins two relations.
func Join(kind plan.JoinKind, left, right *Rel, preds ...*Node) *Rel {
	return &Rel{Kind: RelJoin, In: []*Rel{left, right}, Join: kind, Preds: preds}
}

// MapNodes replaces the expressions of the tree.
func (r *Rel) MapNodes(fn func(*Node) (*Node, error)) (err error) {
	one := func(n *Node) *Node {
		if err != nil {
			return n
		}
		var out *Node
		if out, err = fn(n); err != nil {
			return n
		}
		return out
	}
	for i := range r.Preds {
		r.Preds[i] = one(r.Preds[i])
	}
	for i := range r.Items {
		r.Items[i].Node = one(r.Items[i].Node)
	}
	if r.Values != nil {
		for _, row := range r.Values.Rows {
			for i := range row {
				row[i] = one(row[i])
			}
		}
	}
	if r.Unnest != nil {
		for i := range r.Unnest.Args {
			r.Unnest.Args[i] = one(r.Unnest.Args[i])
		}
	}
	if r.Agg != nil {
		for _, a := range r.Agg.Aggs {
			a.Each(func(n **Node) { *n = one(*n) })
		}
	}
	for _, in := range r.In {
		if err == nil {
			err = in.MapNodes(fn)
		}
	}
	return err
}

// volatile tells whether the tree calls a volatile function.
func (r *Rel) volatile() bool {
	return r.Kind == RelVolatile || slices.ContainsFunc(r.In, (*Rel).volatile)
}

// Volatile is Extend for what differs each time it is computed.
func Volatile(in *Rel, items ...Item) *Rel {
	if len(items) == 0 {
		return in
	}
	return &Rel{Kind: RelVolatile, In: []*Rel{in}, Items: items}
}

// LateRel lets the rows of its input through that are late for a window, or (kind is empty) for an interval join.
type LateRel struct {
	Kind       WindowKind
	Time, Mark int
	Size       int64 // microseconds, like the others
	Slide      int64
	Offset     int64
	Start, End int // 0 where there are no windows
}

// Recursion is such a query. The relation that rest reads, its working table, has the columns Cols.
type Recursion struct {
	Name string
	Pos  int // of its definition in the text
	Cols []int
	At   int  // how many queries like this it stands in
	Read bool // rest names it
}

// Copied returns the tree once more, with the same columns: a copy that can be changed by itself.
func (r *Rel) Copied() *Rel {
	c := *r
	c.Preds, c.Items, c.In = slices.Clone(r.Preds), slices.Clone(r.Items), slices.Clone(r.In)
	for i, in := range c.In {
		c.In[i] = in.Copied()
	}
	if r.Unnest != nil {
		u := *r.Unnest
		u.Args, c.Unnest = slices.Clone(u.Args), &u
	}
	if r.Agg != nil {
		c.Agg = r.Agg.copied()
	}
	if r.Values != nil {
		v := *r.Values
		v.Rows, c.Values = slices.Clone(v.Rows), &v
		for i, row := range v.Rows {
			v.Rows[i] = slices.Clone(row)
		}
	}
	return &c
}

// Index is an index of a view or table as the planner sees it.
type Index struct {
	ID      uint64
	Name    string
	Columns []int    // of the object
	Order   []uint32 // as it was declared: see syntax.IndexOrderText
}

// Inline returns n with the columns of items written out.
func Inline(n *Node, items []Item) *Node {
	out, _ := n.Rewrite(func(n *Node) (*Node, error) {
		if n.Kind == plan.ExprCol {
			for _, it := range items {
				if it.ID == n.Col {
					return it.Node, nil
				}
			}
			return n, nil
		}
		return nil, nil
	})
	return out
}
