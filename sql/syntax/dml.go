package syntax

// ConflictAction is the action of ON CONFLICT.
type ConflictAction uint8

const (
	ConflictError   ConflictAction = iota // without ON CONFLICT
	ConflictNothing                       // DO NOTHING
	ConflictUpdate                        // DO UPDATE
)

// Insert is INSERT INTO stream|table [AS alias] [(columns)] VALUES (...), ... | SELECT ... | DEFAULT VALUES
// [ON CONFLICT ...] [RETURNING ...].
type Insert struct {
	Base
	Stream string // or table

	Alias    string // empty: none
	StreamAt int
	Columns  []ColumnRef // nil: all, in order
	Rows     [][]Expr
	Query    *Select // instead of rows
	Defaults []int   // without Columns: which of all, from the last one on, the query leaves out, as VALUES had DEFAULT there

	Overriding  bool // SYSTEM VALUE
	Renumbered  bool // OVERRIDING USER VALUE: identity columns are numbered whatever is given for them
	OnConflict  ConflictAction
	ConflictAt  int          // of CONFLICT
	Conflict    []ColumnRef  // the columns named there
	ConflictIf  Expr         // and the condition behind them: of a unique index
	Constraint  string       // or the constraint
	Set         []Assignment // of DO UPDATE
	SetTo       []Expr       // what each of set becomes
	UpdateWhere Expr         // nil: none
	Returning   []SelectItem
}

// Merge is MERGE INTO table USING source ON condition WHEN ... THEN ... Each branch is a statement by itself, which finds the rows that no branch before
// it is for. All of them see the rows as they were before the first.
type Merge struct {
	Base
	Branches []Statement // *Insert, *Update or *Delete; DO NOTHING has none
	Source   *Select     // a query of the source alone, if several branches read it; it is never run
}

// Truncate is TRUNCATE [TABLE] table, ... [RESTART IDENTITY] [CASCADE]: DELETE of all rows, row by row.
type Truncate struct {
	Base
	Table   string
	Next    *Truncate // of the next table; nil: this is the last
	Restart bool      // numbered columns begin again
	Cascade bool      // also tables that refer to them

	TableAt int
	Rows    *Select // the table's columns
}

// Update is UPDATE table SET column = expression, ... [FROM ...] [WHERE ...].
type Update struct {
	Base
	Table string

	TableAt   int
	Set       []Assignment
	Rows      *Select // the table's columns, then what each of set becomes
	Returning []SelectItem
}

// Assignment is column = expression of SET.
type Assignment struct {
	ColumnRef
	Field     []string // of column.field = expression
	Index     []Expr   // of column[i][j] = expression
	ToDefault bool
}

// OfPart tells whether the column keeps what isn't named.
func (a *Assignment) OfPart() bool { return a.Field != nil || a.Index != nil }

// Delete is DELETE FROM table [USING ...] [WHERE ...].
type Delete struct {
	Base
	Table string

	TableAt   int
	Rows      *Select // the table's columns
	Returning []SelectItem
}

// IsBare tells whether an expression takes its type from the column that it is assigned to.
func IsBare(e Expr) bool {
	switch e.(type) {
	case *Constant, *Parameter:
		return true
	}
	return false
}

// Erase is ERASE FROM relation WHERE condition.
type Erase struct {
	Base
	Rows *Select // a constant from one relation, with the condition
}

// Target returns the relation, or its dead letters.
func (e *Erase) Target() *FromItem { return e.Rows.From[0] }

// Query returns the query for some columns of the matching records of a relation like the target.
func (e *Erase) Query(from FromItem, columns ...string) *Select {
	q := &Select{Base: e.Base, At: e.Rows.At, From: []*FromItem{&from}, Where: e.Rows.Where}
	for _, name := range columns {
		q.Items = append(q.Items, SelectItem{Expr: &ColumnRef{At: from.At, Name: name}})
	}
	return q
}

// AsDelete returns the DELETE with the same target and condition, which returns some columns.
func (e *Erase) AsDelete(columns ...string) *Delete {
	from := e.Target()
	rows := e.Query(*from)
	rows.Items = []SelectItem{{Expr: &Star{At: from.At, Table: TableName(from), Whole: true}}}
	return &Delete{Base: e.Base, Table: from.Name, TableAt: from.Pos(), Rows: rows, Returning: e.Query(*from, columns...).Items}
}
