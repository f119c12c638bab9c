package syntax

import (
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// Statement is one statement of a text: *Select, *CreateStream, *CreateView, *CreateAlert, *Drop, *Show, *Describe, *Explain,
// *Subscribe, *Insert, *Set and others. It is not changed after Parse, and may be planned more than once.
type Statement interface {
	// Text returns the statement as it was written, without the semicolon.
	Text() string
}

// Base is what all statements share.
type Base struct {
	Src      *Source
	From, To int            // bytes of src.text
	Params   []record.Value // values of $1, $2, ...; see compile.WithValues
	Bound    *Bound         // where these came from; nil: they have none
}

// Bound is what a statement was before it got values for its parameters.
type Bound struct {
	Of Statement // that was parsed
	// Written parses the text as its client has written it, where the parameters stand for literals; nil: he has written them.
	Written func() (Statement, error)
	Text    string // that Written parses
}

// BoundOf returns a statement's; nil: it has no values.
func BoundOf(st Statement) *Bound {
	if b, ok := st.(interface{ base() *Base }); ok {
		return b.base().Bound
	}
	return nil
}

// Text implements Statement. Relations have their schemas in it: see Source.Stored.
func (s *Base) Text() string { return s.Src.Stored(s.From, s.To) }

// Select is a query.
type Select struct {
	Base
	At        int
	With      []*CteDef
	Set       *SetOperation // nil: a plain SELECT or VALUES
	Values    [][]Expr      // VALUES; nil: none
	Want      record.Schema // of VALUES to be inserted: the columns that they are for
	Given     *Given        // rows that are known; nil: none
	Distinct  bool
	On        []Expr // DISTINCT ON
	Items     []SelectItem
	From      []*FromItem // separated by commas; none: without FROM
	Where     Expr        // nil: none; so are having, limit and offset
	GroupOnce bool        // GROUP BY DISTINCT
	GroupBy   []GroupItem
	Having    Expr
	Windows   []*WindowSpec // WINDOW w AS (...)
	OrderBy   []OrderItem
	Limit     Expr
	Offset    Expr
	Ties      bool     // FETCH ... WITH TIES
	Lock      *Locking // FOR UPDATE or FOR SHARE; nil: neither
}

// CteDef is one of WITH name [(columns)] AS (query), ...
type CteDef struct {
	At
	Name    string
	Columns []string
	Query   *Select
	Change  Statement // *Insert, *Update or *Delete instead of a query; see WithChanges
	// Recursive says that the query names itself.
	Recursive bool
}

// SetKind is UNION, INTERSECT or EXCEPT.
type SetKind string

const (
	SetUnion     SetKind = "UNION"
	SetIntersect SetKind = "INTERSECT"
	SetExcept    SetKind = "EXCEPT"
)

// SetOperation is UNION, INTERSECT or EXCEPT of two queries.
type SetOperation struct {
	Kind        SetKind
	All         bool
	Left, Right *Select
}

// SelectItem is one of a select list.
type SelectItem struct {
	Expr  Expr
	Alias string // empty: none
}

// OrderItem is one of ORDER BY.
type OrderItem struct {
	Expr       Expr
	Desc       bool
	NullsFirst bool
}

// GroupItem is one item of GROUP BY: an expression, or sets of them.
type GroupItem struct {
	At
	Expr Expr
	Kind groupKind
	Sets []GroupItem // of ROLLUP and CUBE: lists of expressions; of GROUPING SETS: items
	List []Expr      // a list in parentheses: one element of a set
}

type groupKind uint8

const (
	GroupExpr groupKind = iota
	GroupList           // (a, b), or () of no expression
	GroupRollup
	GroupCube
	GroupSets
)

// WindowSpec is OVER (...) or an entry of WINDOW.
type WindowSpec struct {
	At
	Name  string // of the entry, or the one that OVER name means
	Base  string // OVER (base ORDER BY ...)
	Keys  []Expr
	Order []OrderItem
	Frame *FrameSpec // nil: the default
}

// FrameSpec is the frame of OVER: ROWS, RANGE or GROUPS BETWEEN two bounds.
type FrameSpec struct {
	At
	Mode       string // rows, range, groups
	Start, End FrameBound
	Exclude    string // current row, group, ties; empty without EXCLUDE
}

// FrameBound is where a frame begins or ends.
type FrameBound struct {
	Unbounded bool
	Preceding bool
	Offset    Expr // nil: unbounded or the current row
}

type fromKind uint8

const (
	FromRelation fromKind = iota // stream, view, table, or WITH's
	FromWindow                   // TUMBLE, HOP, CUMULATE, SESSION
	FromDead                     // dead_letters('stream')
	FromLate                     // late_records('view' [, 'stream'])
	FromSubquery
	FromJoin
	FromFunction // unnest, generate_series, ...
	FromMatch    // Input with MATCH_RECOGNIZE
	FromQueue    // queue_jobs('queue'). With Log, it has the columns that identify a job. If Sub is set, its Given has the jobs, and their numbers.
)

// FromItem is one of FROM, or a join of two.
type FromItem struct {
	Given bool // * leaves out the columns that are computed from others, as COPY does
	At
	Kind    fromKind
	Name    string // of the relation, the window function or the function
	NameAt  int
	Schema  bool     // the name has its schema, so that no query of WITH is meant
	System  string   // that schema, where it is one of PostgreSQL's own
	Alias   string   // empty: none
	Columns []string // AS alias (a, b)
	Lateral bool
	Sub     *Select

	// UserDefined is the call of a user-defined function that replaces this item if such a function exists. Its name may be older than the built-in one.
	UserDefined *FromItem

	Input *FromItem // of a window: what it is over
	Args  []Expr    // of a window: those after the input; of a function
	More  []*Call   // other functions beside the first: ROWS FROM (a(...), b(...)) and unnest(a, b)

	Match      *MatchRecognize
	Ordinality bool
	Grouped    bool // of a window: it was written in GROUP BY

	Join        JoinSyntax
	Left, Right *FromItem
	On          Expr     // nil: none
	Using       []string // USING (a, b)
	UsingAs     string   // USING (a, b) AS x
	Natural     bool
	Nearest     bool // ASOF JOIN: Right is the LATERAL subquery that defines it

	AsOf Expr  // FOR SYSTEM_TIME AS OF; nil: none
	Past *Past // AS OF TICK or TIMESTAMP; nil: the statement's tick

	Sample *Sample // nil without TABLESAMPLE

	Changelog bool // CHANGELOG FROM: the changes of the relation instead of its rows

	// ERASE sets these, which have no syntax.
	Log     bool // a table is read as the stream of its versions
	Aborted bool // the records of aborted transactions are read instead of the others

	Stream   string // of late_records; "": it isn't named
	StreamAt int
}

// Sample is TABLESAMPLE method (percentage) [REPEATABLE (seed)].
type Sample struct {
	At
	Percent Expr
	Seed    Expr // nil without REPEATABLE
}

// Past is AS OF TICK n or AS OF TIMESTAMP '...'.
type Past struct {
	At
	Tick bool // else a timestamp
	Time Expr // a literal or a parameter
}

// JoinSyntax is which join was written.
type JoinSyntax string

const (
	SyntaxInner JoinSyntax = "INNER"
	SyntaxLeft  JoinSyntax = "LEFT"
	SyntaxRight JoinSyntax = "RIGHT"
	SyntaxFull  JoinSyntax = "FULL"
	SyntaxCross JoinSyntax = "CROSS"
)

// Expr is an expression as it was written.
type Expr interface{ Pos() int }

// At is the position of an expression's first or most telling token, in bytes of the source.
type At int

// Pos implements Expr.
func (a At) Pos() int { return int(a) }

type literalKind uint8

const (
	LitNull literalKind = iota
	LitBool             // text is "true" or "false"
	LitNumber
	LitString
)

type (
	ColumnRef struct {
		At
		Table, Name string // table may be empty
		Row         bool   // name.*: the row of a relation
	}
	Star struct { // in a select list only
		At
		Table string
		Whole bool // with RowColumn: of a statement that changes the rows
	}
	Constant struct {
		At
		Kind literalKind
		Text string
	}
	// Call is a function call, and what PostgreSQL has a syntax of its own for: coalesce, nullif, greatest, least,
	// extract, now (CURRENT_TIMESTAMP), trim, substring, position, overlay.
	Call struct {
		At
		Name     string
		Label    string // column name, where it isn't name
		Args     []Expr
		Star     bool // count(*)
		Distinct bool // count(DISTINCT x)
		Row      bool // count(DISTINCT (a, b)): args are the row's columns
		Filter   Expr // FILTER (WHERE ...); nil: none
		Order    []OrderItem
		Within   bool        // WITHIN GROUP (ORDER BY ...)
		Over     *WindowSpec // OVER ...; nil: none
		// IgnoreNulls is IGNORE NULLS, before OVER or within the parentheses.
		IgnoreNulls bool
		Syntax      bool // came from a syntax of its own
		// Made is the stored name of the functions that may be meant besides those that are built in; with Own they alone are.
		Made string
		Own  bool
		Rows bool // it stands in FROM
	}
	Operator struct {
		At
		Op          string // as it is written: +, ||, ->>
		Left, Right Expr   // left is nil for a prefix operator
	}
	Like struct {
		At
		Left, Pattern Expr
		Escape        Expr // nil: none
		Insensitive   bool
		Not           bool
	}
	Logic struct {
		At
		Op   logicOp
		Args []Expr
	}
	CaseOf struct {
		At
		Arg   Expr // nil: CASE WHEN
		Whens []When
		Else  Expr // nil: none
	}
	CastTo struct {
		At
		Arg   Expr
		Type  record.Type
		Name  string          // PostgreSQL's internal name of the type (int8), a column's name when all else fails
		Row   record.Declared // of STRUCT<...>
		Of    *TypeName       // a name that may be a relation's, whose rows are the type; nil: typ is it
		Unit  string          // INTERVAL '5' MINUTE: minute
		Mods  []int32         // NUMERIC(5, 2): 5, 2
		Elems record.Declared // NUMERIC(5, 2)[]

		Catalog record.DeclaredKind // of a type in CatalogTypes
		// Shadow replaces Of if a user-defined type has its name, which is also that of a built-in type.
		Shadow *TypeName
	}
	InList struct {
		At
		Arg  Expr
		List []Expr
		Not  bool
	}
	Between struct {
		At
		Arg, Lo, Hi Expr
		Symmetric   bool
		Not         bool
	}
	IsTest struct {
		At
		Arg  Expr
		What isWhat
		Not  bool
		// Whole is set for a field of a row: if it is a row itself, its fields don't matter.
		Whole bool
	}
	DistinctFrom struct {
		At
		Left, Right Expr
		Not         bool
	}
	// Subquery is a query in an expression.
	Subquery struct {
		At
		Kind  subqueryKind
		Arg   Expr   // of IN, ANY and ALL
		Test  Expr   // of a row: how it compares with the subquery's columns
		Width int    // how many these are; 0: one
		Op    string // of ANY and ALL
		Not   bool   // NOT IN
		Query *Select
	}
	// SubColumn is a column of the subquery that a row is compared with.
	SubColumn struct {
		At
		Number int
	}
	Grouping struct { // GROUPING(a, b)
		At
		Args []Expr
	}
	// Parameter is $n.
	Parameter struct {
		At
		Number int
	}
	// DefaultValue is DEFAULT in INSERT's VALUES.
	DefaultValue struct{ At }
)

type subqueryKind string

const (
	SubScalar subqueryKind = "scalar"
	SubExists subqueryKind = "EXISTS"
	SubIn     subqueryKind = "IN"
	SubAny    subqueryKind = "ANY"
	SubAll    subqueryKind = "ALL"
	SubArray  subqueryKind = "ARRAY"
	SubRow    subqueryKind = "row" // (a, b) = (SELECT ...)
)

// When is WHEN condition THEN value of CASE.
type When struct{ Cond, Then Expr }

type logicOp string

const (
	LogicAnd logicOp = "AND"
	LogicOr  logicOp = "OR"
	LogicNot logicOp = "NOT"
)

type isWhat string

const (
	IsNull    isWhat = "NULL"
	IsTrue    isWhat = "TRUE"
	IsFalse   isWhat = "FALSE"
	IsUnknown isWhat = "UNKNOWN"
)

// Option is one of WITH (name = value, ...).
type Option struct {
	Name    string
	Value   string
	At      int // of the name
	ValueAt int
	// ValueEnd is the position after the value.
	ValueEnd int
}

type (
	// ArrayOf is ARRAY[...].
	ArrayOf struct {
		At
		Elems []Expr
	}
	// Quantified is x op ANY(array) or x op ALL(array).
	Quantified struct {
		At
		Op          string
		Any         bool
		Left, Right Expr
	}
)

// TableName is what columns of f can be named with: its alias, or its own name.
func TableName(f *FromItem) string {
	if f.Alias != "" {
		return f.Alias
	}
	return f.Name
}

type (
	// RowOf is (a, b) or ROW(a, b).
	RowOf struct {
		At
		Fields []Expr
	}
	// FieldOf is (row).name.
	FieldOf struct {
		At
		Row  Expr
		Name string
		// Dotted is set for table.column.field, as Flink has it. In PostgreSQL the first name is a schema.
		Dotted bool
	}
	// AllFields is (row).*, in a select list.
	AllFields struct {
		At
		Row Expr
	}
)

// FirstPos returns the position of the first output of a query.
func (*SetOperation) FirstPos(s *Select) int {
	for s.Set != nil {
		s = s.Set.Left
	}
	if len(s.Items) > 0 {
		return s.Items[0].Expr.Pos()
	}
	return s.At
}

// NamedArg is an argument that is given by its name: name => value.
type NamedArg struct {
	At
	Name string
	Arg  Expr
}

// JsonQuery is JSON_VALUE, JSON_QUERY or JSON_EXISTS.
type JsonQuery struct {
	At
	Name      string // as it is written, in capitals
	Doc, Path Expr
	Passing   []SelectItem
	Type      record.Type
	How       plan.JSONQuery
	OnEmpty   Expr // nil: NULL
	OnError   Expr // nil: NULL, of JSON_EXISTS false
}

// Joined puts AND or OR between conditions.
func Joined(pos At, op logicOp, parts []Expr) Expr {
	if len(parts) == 1 && op != LogicNot {
		return parts[0]
	}
	return &Logic{At: pos, Op: op, Args: parts}
}

// Locking is FOR UPDATE or FOR SHARE [OF table, ...] [SKIP LOCKED | NOWAIT].
type Locking struct {
	At
	Of                 []string // empty: all tables of FROM
	Shared             bool     // FOR SHARE or FOR KEY SHARE: others may lock the same rows so
	SkipLocked, NoWait bool
}

// SourceOf returns the source of a query, a DML statement, SUBSCRIBE or EXPLAIN, and an empty source for other statements.
func SourceOf(s Statement) *Source {
	switch s := s.(type) {
	case *Select:
		return s.Src
	case *Insert:
		return s.Src
	case *Update:
		return s.Src
	case *Delete:
		return s.Src
	case *Truncate:
		return s.Src
	case *Subscribe:
		return s.Src
	case *Merge:
		return s.Src
	case *WithChanges:
		return s.Src
	case *ExplainStatement:
		return s.Src
	}
	return &Source{}
}
