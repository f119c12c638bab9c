package plan

import "github.com/millrace/millrace/record"

// ExprKind says what an Expr is.
type ExprKind string

const (
	ExprCol   ExprKind = "col"   // input column Col
	ExprConst ExprKind = "const" // Const
	ExprCall  ExprKind = "call"  // Func over Args; NULL in, NULL out, unless the function says otherwise
	ExprAnd   ExprKind = "and"   // SQL's three-valued AND over Args
	ExprOr    ExprKind = "or"
	ExprNot   ExprKind = "not"
	ExprCase  ExprKind = "case"     // Args: when1, then1, when2, then2, ..., else (always there; a NULL constant without ELSE)
	ExprCoal  ExprKind = "coalesce" // first Arg that is not NULL; later ones are not evaluated
	ExprIsNil ExprKind = "is_null"
	ExprCast  ExprKind = "cast"         // Args[0] to Type, PostgreSQL's explicit cast
	ExprTick  ExprKind = "current_tick" // BigInt: the tick that the statement reads
	ExprNow   ExprKind = "now"          // TimestampTZ: the tick as a time
	ExprRow   ExprKind = "row"          // Row: its fields are Args
	ExprField ExprKind = "field"        // field Col, from 0, of the Row Args[0]; NULL of a NULL
	// ExprSystem is a function of PostgreSQL's catalog, Func over Args, which the node that was asked knows alone: in an ad-hoc query's last stage.
	ExprSystem ExprKind = "system"
	// ExprBind evaluates its Args for each row, and of these the last one over the values of the others, for which ExprArg stands there: so what is named
	// several times is computed once. ExprArg is argument Col of the innermost ExprBind in whose last argument it is.
	ExprBind ExprKind = "bind"
	ExprArg  ExprKind = "arg"
	// ExprJavaScript calls the user-defined function Func. Args[0] is a constant with its source, and the other Args are its arguments,
	// which may be NULL. The value is the JSONB object {"result": value}. If the script exceeds a limit, even a live view fails.
	ExprJavaScript ExprKind = "javascript"
)

// Expr is a typed expression over the columns of one operator's input. In a live view an expression that fails
// (overflow, division by zero, bad cast) is NULL and counted; in an ad-hoc query it is an error.
// CASE and COALESCE evaluate an argument only for the rows that reach it, so that it can't fail for the others.
type Expr struct {
	Kind  ExprKind      `json:"kind"`
	Type  record.Type   `json:"type"`
	Col   int           `json:"col,omitempty"`
	Const *record.Value `json:"const,omitempty"`
	Func  string        `json:"func,omitempty"` // name of a Function, with Args of exactly its types
	Args  []Expr        `json:"args,omitempty"`
	// Locale is how the expression and its arguments tell times; nil: as what it is an argument of, else in the standard one.
	Locale *record.Locale `json:"locale,omitempty"`

	missing marks // see legacy.go
}
