package syntax

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
)

// Function is a function that somebody has made: an expression over its arguments.
type Function struct {
	ID   uint64
	Name string // as it is stored, without its arguments
	Args []FunctionArg
	// Result is the type of what it gives.
	Result ColumnDef
	// Rows are the columns of a function that gives rows, of SETOF one without a name; nil: it gives a value, of type Result.
	Rows []ColumnDef
	// RowOf is the relation whose columns those are, of SETOF relation; empty: none.
	RowOf  string
	Strict bool // NULL for a NULL, whatever the expression says
	// Volatility is immutable, stable or volatile; it is what the statement says, and changes nothing.
	Volatility string
	Parallel   string // safe, restricted or unsafe; likewise
	Cost       string // empty: 100; likewise
	Leakproof  bool   // likewise
	FunctionSecurity
	JavaScript bool       // the language is JavaScript: Written is the body, and Body is nil
	Aggregate  *Aggregate // set for CREATE AGGREGATE
	Body       *Select
	Written    string // the body as it was written, with RETURN or BEGIN ATOMIC where it stands behind them
	// Atomic says that the body was written as a part of the statement, not as a text, so that what it names can't be dropped.
	Atomic bool
	Broken error // why it can't be called; nil: it can
	// Reads says that the body has a query of its own, and isn't only an expression.
	Reads bool
	// Renamed says that something that it reads has another name by now.
	Renamed bool
	Calls   []string // the stored names of the functions that the body may call
}

// FunctionSecurity has the options of a function that ALTER FUNCTION can change.
type FunctionSecurity struct {
	Definer    bool     // SECURITY DEFINER: the body runs with the privileges of the owner
	SearchPath []string // SET search_path, by which the names in a quoted body are resolved; nil if there is none
}

// PathText returns the value of SET search_path, with each schema as a string literal.
func (s FunctionSecurity) PathText() string {
	quoted := make([]string, len(s.SearchPath))
	for i, schema := range s.SearchPath {
		quoted[i] = "'" + strings.ReplaceAll(schema, "'", "''") + "'"
	}
	return strings.Join(quoted, ", ")
}

// FunctionArg is an argument of a function.
type FunctionArg struct {
	ColumnDef // its name may be empty
	Default   Expr
	// DefaultText is what was written as Default.
	DefaultText string
	At          *Source // of Default
}

// Functions are those that there are, by their stored names without arguments. nil has none.
type Functions struct{ named map[string][]*Function }

// NewFunctions indexes a list.
func NewFunctions(list []*Function) *Functions {
	f := &Functions{named: make(map[string][]*Function, len(list))}
	for _, fn := range list {
		f.named[fn.Name] = append(f.named[fn.Name], fn)
	}
	return f
}

// Named returns the functions of a stored name, which differ in their arguments. Nobody may change what it returns.
func (f *Functions) Named(name string) []*Function {
	if f == nil {
		return nil
	}
	return f.named[name]
}

// ReadsBy tells whether a function reads something, or calls one that does; named gives the functions of a stored name.
func (f *Function) ReadsBy(named func(name string) []*Function) bool {
	seen := map[*Function]bool{}
	var reads func(f *Function) bool
	reads = func(f *Function) bool {
		if f.Reads || seen[f] {
			return f.Reads
		}
		seen[f] = true
		return slices.ContainsFunc(f.Calls, func(name string) bool { return slices.ContainsFunc(named(name), reads) })
	}
	return reads(f)
}

// Reads reports whether a function with the stored name runs a query, directly or through another function.
func (f *Functions) Reads(name string) bool {
	return slices.ContainsFunc(f.Named(name), func(fn *Function) bool { return fn.ReadsBy(f.Named) })
}

// With returns the functions with another one, in the place of the one that has its signature.
func (f *Functions) With(fn *Function) *Functions {
	out := &Functions{named: map[string][]*Function{}}
	if f != nil {
		for name, list := range f.named {
			out.named[name] = list
		}
	}
	out.named[fn.Name] = append(slices.DeleteFunc(slices.Clone(out.named[fn.Name]), func(o *Function) bool { return o.Signature() == fn.Signature() }), fn)
	return out
}

// MaxFunctionArgs is how many arguments a function has at most, as in PostgreSQL.
const MaxFunctionArgs = 100

// Signature is what tells a function from others: its stored name, and the types of its arguments.
func (f *Function) Signature() string {
	types := make([]string, len(f.Args))
	for i, a := range f.Args {
		types[i] = a.TypeText()
	}
	return f.Name + "(" + strings.Join(types, ",") + ")"
}

// TypeText is the type of an argument or result as signatures have it: without the lengths and precisions, which don't count.
func (c *ColumnDef) TypeText() string {
	switch {
	case c.User != nil && c.Of.Array:
		return c.User.Name + "[]"
	case c.User != nil:
		return c.User.Name
	case c.Of != nil && c.Of.Array:
		return c.Of.Name + "[]"
	case c.Of != nil:
		return c.Of.Name
	case c.JSON:
		return strings.Replace(c.Type.String(), "jsonb", "json", 1)
	}
	d := c.Limit
	if d.Kind != record.DeclaredRow {
		d = record.Declared{Kind: d.Kind}
	}
	switch d.Kind {
	case record.DeclaredVarchar, record.DeclaredChar, record.DeclaredInteger, record.DeclaredSmallint, record.DeclaredReal, record.DeclaredRow:
		return record.Field{Type: c.Type, Declared: d}.TypeName()
	}
	return c.Type.String()
}

// FunctionOf is the stored name in a signature.
func FunctionOf(signature string) string {
	if end := strings.LastIndexByte(signature, ')'); end > 0 { // a name may have parentheses, and a type hasn't
		return signature[:strings.LastIndexByte(signature[:end], '(')]
	}
	return signature
}

// InFunction is an error in the body of a function, whose positions are those of another text than the statement's.
func InFunction(name string, err error) error {
	e, ok := err.(*fault.Error)
	if !ok {
		return err
	}
	return fault.SQL(e.Kind, e.GetSQLState(), "in function %q: %s", name, err.Error()).WithReason(e.GetReason())
}

// Expression is the one that the body of a function is which doesn't read.
func (s *Select) Expression() Expr {
	if s.Values != nil {
		return s.Values[0][0]
	}
	return s.Items[0].Expr
}

// FunctionName is a function that DROP, ALTER and others name.
type FunctionName struct {
	At   int
	Name string // as it is stored, without its arguments
	Args []FunctionArg
	All  bool // arguments aren't given: there must be one function of the name
	// Written is how the statement names it, with parentheses.
	Written string
}

// Signature is that of the function that is meant, of which only the name may be given.
func (f *FunctionName) Signature() string {
	return (&Function{Name: f.Name, Args: f.Args}).Signature()
}

// DropFunction is DROP FUNCTION [IF EXISTS] name [(types)], ... [CASCADE].
type DropFunction struct {
	Base
	Functions []FunctionName
	Aggregate bool // the statement is DROP AGGREGATE
	IfExists  bool
	Cascade   bool
}

// AlterFunction is ALTER FUNCTION name [(types)] RENAME TO name, SET SCHEMA schema or OWNER TO role, or a change of FunctionSecurity.
type AlterFunction struct {
	Base
	Function FunctionName
	To       string // the name that it gets, as it is stored, without its arguments
	Schema   string // of SET SCHEMA
	Owner    *RoleRef

	Security              FunctionSecurity
	SetsDefiner, SetsPath bool // the fields of Security that the statement changes
}

// CommentFunction is COMMENT ON FUNCTION name [(types)] IS 'text' | NULL.
type CommentFunction struct {
	Base
	Function FunctionName
	Remark   string // empty: none any more
}

// Aggregate is what CREATE AGGREGATE defines besides the name and the arguments. The function's Body is a query that is never run: it
// selects the call of the transition function and the call of the final function, in which $1 is the state. The names are therefore
// resolved, stored and tracked as those of any other body.
type Aggregate struct {
	State ColumnDef
	Init  *string // INITCOND; nil: the state begins as NULL
	// Step and Final are the names of the functions as the statement wrote them; Final may be empty.
	Step, Final string
}

// CreateFunction is CREATE [OR REPLACE] FUNCTION name (arguments) RETURNS type LANGUAGE SQL ... with a body.
type CreateFunction struct {
	Base
	Function
	NameAt  int
	Replace bool

	OptionsAt  int    // a position at which an option can be inserted
	SecurityAt []Span // the options of FunctionSecurity
}

// StoredBody returns the body as the catalog stores it, with the schemas of the objects that it names.
func (s *CreateFunction) StoredBody() string {
	if s.JavaScript {
		return s.Written
	}
	return s.Body.Text()
}

// Tag returns the command tag of the statement.
func (s *CreateFunction) Tag() string {
	if s.Aggregate != nil {
		return "CREATE AGGREGATE"
	}
	return "CREATE FUNCTION"
}

// JavaScriptSource returns the function as a JavaScript function expression. An argument without a name is called $1, $2 and so on.
// The body begins on the first line, so that the line numbers of syntax errors are the user's.
func (f *Function) JavaScriptSource() string {
	names := make([]string, len(f.Args))
	for i, a := range f.Args {
		if names[i] = a.Name; a.Name == "" {
			names[i] = "$" + Itoa(int32(i+1))
		}
	}
	return "function (" + strings.Join(names, ", ") + ") {" + f.Written + "\n}"
}

// SetRowOf lets a function that returns SETOF a type that there isn't give the rows of the relation of that name.
func (f *Function) SetRowOf() {
	if len(f.Rows) == 1 && f.Rows[0].Name == "" && f.Rows[0].Of != nil && !f.Rows[0].Of.Array {
		f.RowOf = f.Rows[0].Of.Name
	}
}
