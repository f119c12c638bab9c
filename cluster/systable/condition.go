package systable

import (
	"slices"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
)

// Condition selects rows. Its values have the types of a row's fields. As in SQL, a comparison with NULL is false.
type Condition struct {
	kind     plan.ExprKind
	function string // of a comparison
	column   string
	value    any
	args     []Condition // of And and Or
}

// Eq selects the rows in which a column equals a value.
func Eq(column string, value any) Condition { return compare("eq", column, value) }

// Less selects the rows in which a column is less than a value.
func Less(column string, value any) Condition { return compare("lt", column, value) }

// Greater selects the rows in which a column is greater than a value.
func Greater(column string, value any) Condition { return compare("gt", column, value) }

// IsNull selects the rows in which a column is NULL.
func IsNull(column string) Condition { return Condition{kind: plan.ExprIsNil, column: column} }

// And selects the rows that satisfy both conditions.
func And(a, b Condition) Condition { return Condition{kind: plan.ExprAnd, args: []Condition{a, b}} }

// Or selects the rows that satisfy either condition.
func Or(a, b Condition) Condition { return Condition{kind: plan.ExprOr, args: []Condition{a, b}} }

func compare(function, column string, value any) Condition {
	return Condition{kind: plan.ExprCall, function: function, column: column, value: value}
}

// selection is a planned scan of a table.
type selection struct {
	table  *sql.Object
	scan   plan.Scan
	schema record.Schema // the requested columns in their order, and then those that only the conditions need
	filter *plan.Filter  // nil without conditions
}

// newSelection plans a scan for some columns of the rows that satisfy all conditions.
func newSelection(table *sql.Object, columns []string, where []Condition) (*selection, error) {
	s := &selection{table: table, scan: plan.Scan{Kind: plan.ScanView, Object: table.ID, Name: table.Name}}
	for _, name := range columns {
		if _, err := s.column(name); err != nil {
			return nil, err
		}
	}
	terms, err := s.predicates(where)
	if err != nil || len(terms) == 0 {
		return s, err
	}
	s.filter = &plan.Filter{Pred: reading.Logical(plan.ExprAnd, terms)}
	// The key's bounds only shorten the scan. The filter checks the same columns again.
	for _, k := range table.Key {
		bound := func(function string) *record.Value {
			if at := slices.IndexFunc(where, func(c Condition) bool { return c.function == function && c.column == table.Columns[k].Name }); at >= 0 {
				return terms[at].Args[1].Const
			}
			return nil
		}
		equal := bound("eq")
		if equal == nil {
			s.scan.KeyLow, s.scan.KeyHigh = bound("gt"), bound("lt")
			break
		}
		s.scan.KeyPrefix = append(s.scan.KeyPrefix, *equal)
	}
	return s, nil
}

// column returns a reference to a column, which it adds to the scan if necessary.
func (s *selection) column(name string) (plan.Expr, error) {
	at, err := columnOf(s.table, name)
	if err != nil {
		return plan.Expr{}, err
	}
	if !slices.Contains(s.scan.Columns, name) {
		s.scan.Columns, s.schema = append(s.scan.Columns, name), append(s.schema, s.table.Columns[at])
	}
	return plan.Expr{Kind: plan.ExprCol, Type: s.table.Columns[at].Type, Col: slices.Index(s.scan.Columns, name)}, nil
}

func (s *selection) predicates(conditions []Condition) (out []plan.Expr, err error) {
	out = make([]plan.Expr, len(conditions))
	for i, c := range conditions {
		out[i] = plan.Expr{Kind: c.kind, Func: c.function, Type: record.Boolean}
		if out[i].Args, err = s.arguments(c); err != nil {
			return nil, err
		}
	}
	return out, nil
}

func (s *selection) arguments(c Condition) ([]plan.Expr, error) {
	if c.args != nil {
		return s.predicates(c.args)
	}
	column, err := s.column(c.column)
	if err != nil || c.kind == plan.ExprIsNil {
		return []plan.Expr{column}, err
	}
	v, err := encodeValue(column.Type, c.value)
	return []plan.Expr{column, {Kind: plan.ExprConst, Type: column.Type, Const: &v}}, err
}

// isOneRow reports whether the conditions fix the whole primary key.
func (s *selection) isOneRow() bool { return len(s.scan.KeyPrefix) == len(s.table.Key) }

// orderedPlan is plan, with a small result in the order of the key, as a query has it.
func (s *selection) orderedPlan() *plan.Plan {
	var order []int
	for _, k := range s.table.Key {
		column, _ := s.column(s.table.Columns[k].Name) // it exists
		order = append(order, column.Col)
	}
	p := s.plan()
	p.Order = order
	return p
}

func (s *selection) plan() *plan.Plan { return reading.ScanWhere(&s.scan, s.schema, s.filter) }
