package columnscan

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/dataflow/expr"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/joinfilter"
	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// condition is a part of the stage's filter that reads one column. It is evaluated before the other columns are decoded, and once for
// each entry if the column has a dictionary. The stage evaluates it again for the rows that pass.
type condition struct {
	column int
	pred   kernel.Expression // over that column alone
	faults *kernel.Faults
	// direct, if not nil, takes the place of pred. It sets passed for each value.
	direct func(values *record.Column, passed []bool)
	// selects, if not nil, is faster for all rows of an integer column without NULLs. It is like joinfilter.Select.
	selects func(values []int64, rows []int32) int
	within  *intRange // what direct and selects test, if it is a range
	rest    int       // files for which it is not evaluated row by row, because it recently passed most rows
	useful  float64   // the share of passing rows up to which it does not rest
	share   float64   // of the rows that passed when it was last evaluated row by row
}

// restFiles is the value of condition.rest after a condition has passed most rows.
const restFiles = 7

// isChain reports whether each operator of a stage reads only the one before it. Otherwise another operator may need what a filter drops.
func isChain(stage *plan.Stage) bool {
	for i, op := range stage.Ops[1:] {
		if !slices.Equal(op.Inputs, []int{i}) {
			return false
		}
	}
	return stage.Ops[0].Scan != nil
}

// analyzeFilters derives the conditions and the index tests from the filters directly above the scan.
func (s *Scanner) analyzeFilters() {
	var tests []test
	var add func(e plan.Expr, locale *record.Locale)
	add = func(e plan.Expr, locale *record.Locale) {
		if e.Locale == nil {
			e.Locale = locale
		}
		if e.Kind == plan.ExprAnd {
			for _, arg := range e.Args {
				add(arg, e.Locale)
			}
			return
		}
		e = s.fold(e, nil)
		tests = append(tests, testOf(&e))
		if !s.addRange(&e) {
			s.addCondition(e)
		}
	}
	for _, op := range s.Stage.Ops[1:] {
		if op.Kind != plan.OpFilter {
			break
		}
		add(op.Filter.Pred, nil)
	}
	filters := s.Stage.Ops[0].Scan.JoinFilters
	for i := range filters {
		if f := &filters[i]; f.Column != s.watermark {
			c := &condition{column: f.Column, useful: 0.95}
			c.direct = func(values *record.Column, passed []bool) { joinfilter.Test(f, values, passed) }
			c.selects = func(values []int64, rows []int32) int { return joinfilter.Select(f, values, rows) }
			s.conditions, tests = append(s.conditions, c), append(tests, s.testOfJoin(f))
		}
	}
	s.excludes = anyExcludes(tests)
}

// fold returns a copy of e in which the parts that are the same for all rows are constants. If such a part fails, the stage reports that.
func (s *Scanner) fold(e plan.Expr, locale *record.Locale) plan.Expr {
	if e.Locale != nil {
		locale = e.Locale
	}
	if v, ok := expr.Constant(&e, locale, s.Now); ok {
		return plan.Expr{Kind: plan.ExprConst, Type: e.Type, Const: &v}
	}
	if e.Kind == plan.ExprAnd || e.Kind == plan.ExprOr || e.Kind == plan.ExprNot || e.Kind == plan.ExprCall {
		e.Args = slices.Clone(e.Args)
		for i := range e.Args {
			e.Args[i] = s.fold(e.Args[i], locale)
		}
	}
	return e
}

// cheapFunctions may be evaluated outside the stage, which would account for the memory of others: no result is much larger than an argument.
var cheapFunctions = []string{
	"eq", "ne", "lt", "le", "gt", "ge", "any_eq", "like", "ilike", "starts_with", "strpos", "lower", "upper", "length", "mod", "within", "encloses",
	"regexp_match_op", "regexp_imatch_op", plan.TextSearch, plan.TextMatch, "ts_match_vq", "json_get", "json_get_text", "json_get_path", "json_get_path_text", "json_exists", "json_contains",
}

// narrow makes e an expression over its only column, which it stores in column. It returns false if there are several, or e is not cheap.
func narrow(e *plan.Expr, column *int) bool {
	switch e.Kind {
	case plan.ExprCol:
		if *column >= 0 && *column != e.Col {
			return false
		}
		*column, e.Col = e.Col, 0
	case plan.ExprCall:
		if !slices.Contains(cheapFunctions, e.Func) {
			return false
		}
	case plan.ExprCast:
		if e.Type.Varlen() && e.Type != record.Text {
			return false
		}
	case plan.ExprConst, plan.ExprAnd, plan.ExprOr, plan.ExprNot, plan.ExprIsNil, plan.ExprCoal:
	default:
		return false
	}
	e.Args = slices.Clone(e.Args)
	for i := range e.Args {
		if !narrow(&e.Args[i], column) {
			return false
		}
	}
	return true
}

func (s *Scanner) addCondition(e plan.Expr) {
	c := &condition{column: -1, useful: 0.5, faults: kernel.NewFaults(kernel.AdHoc)}
	if !narrow(&e, &c.column) || c.column < 0 || c.column == s.watermark {
		return
	}
	var err error
	// The stage has compiled the same expression, and reports any error itself.
	if c.pred, err = expr.Compile(&e, s.schema[c.column:c.column+1], expr.Statement{Now: s.Now}, c.faults); err == nil {
		s.conditions = append(s.conditions, c)
	}
}

// The costs of a condition's column, in the order of evaluation.
const (
	costDictionary = iota
	costFixedWidth
	costVariableWidth
	costs
)

func (s *Scanner) cost(c *condition) int {
	switch stored := s.storedFor(c.column); {
	case stored == nil || stored.Dictionary > 0:
		return costDictionary
	case stored.Type.Varlen():
		return costVariableWidth
	}
	return costFixedWidth
}

// filter reduces the selected rows to those that pass the conditions.
func (s *Scanner) filter() (Outcome, error) {
	slices.SortStableFunc(s.conditions, func(a, b *condition) int { return cmp.Compare(a.share, b.share) })
	for cost := range costs {
		for _, c := range s.conditions {
			if s.cost(c) != cost || !s.all && len(s.selected) == 0 {
				continue
			}
			if err := s.load(c.column); err != nil {
				return Read, err
			}
			if outcome, err := s.apply(c); outcome != Read || err != nil {
				return outcome, err
			}
		}
	}
	return Read, nil
}

func (s *Scanner) apply(c *condition) (Outcome, error) {
	v, n := &s.vectors[c.column], len(s.selected)
	if s.all {
		n = s.file.Rows
	}
	if len(v.Codes) > 0 && v.Values.N <= n {
		if ok, err := s.evaluate(c, v.Values.N, v.Values.Slice); !ok {
			return Read, err
		}
		if !slices.Contains(s.passed, true) {
			s.all, s.selected = false, nil
			return ByDictionary, nil
		}
		s.keepCodes(v.Codes)
		return Read, nil
	}
	if c.rest > 0 || !slices.Contains(s.loaded, false) { // evaluating it twice would save nothing
		c.rest = max(c.rest-1, 0)
		return Read, nil
	}
	if c.selects != nil && s.all && len(v.Codes) == 0 && v.Values.Validity == nil && v.Values.Type.Layout() == record.LayoutInts {
		s.rows = buffer.Resize(s.rows, n)
		if kept := c.selects(v.Values.Ints[:n], s.rows); kept < n {
			s.all, s.selected = false, s.rows[:kept]
		}
	} else if ok, err := s.evaluate(c, n, func(lo, hi int) record.Column { return s.values(v, lo, hi, &s.part) }); ok {
		s.keepPassed()
	} else {
		return Read, err
	}
	if c.share = 1; !s.all {
		c.share = float64(len(s.selected)) / float64(n)
	}
	if c.share > c.useful {
		c.rest = restFiles
	}
	return Read, nil
}

// evaluate sets s.passed for n values. It returns false if the condition fails for one of them, which need not be in a row that the
// stage would evaluate it for. The condition is then left to the stage.
func (s *Scanner) evaluate(c *condition, n int, values func(lo, hi int) record.Column) (bool, error) {
	if s.passed = buffer.Resize(s.passed, n); c.direct != nil {
		all := values(0, n)
		c.direct(&all, s.passed)
		return true, nil
	}
	defer c.pred.Trim()
	in := record.Delta{Cols: make([]record.Column, 1)}
	for lo := 0; lo < n; lo += emitRows {
		passed := s.passed[lo:min(lo+emitRows, n)]
		in.N, in.Cols[0] = len(passed), values(lo, lo+len(passed))
		result := c.pred.Eval(&in)
		if c.faults.Failed() != nil {
			c.faults.ClearFailure()
			return false, nil
		}
		if !result.Scalar() && result.Col.Validity == nil {
			copy(passed, result.Col.Bools)
		} else {
			for i := range passed {
				passed[i] = result.IsTrue(i)
			}
		}
		if s.Step != nil {
			if err := s.Step(); err != nil {
				return false, err
			}
		}
	}
	return true, nil
}

// keepCodes keeps the selected rows whose dictionary entries have passed.
func (s *Scanner) keepCodes(codes []int32) {
	if !slices.Contains(s.passed, false) {
		return
	}
	rows, passed, kept := s.selected, s.passed, 0
	if s.all {
		s.rows = buffer.Resize(s.rows, len(codes))
		rows = s.rows
		for row, code := range codes {
			rows[kept] = int32(row)
			kept += asInt(passed[code])
		}
	} else {
		for _, row := range rows {
			rows[kept] = row
			kept += asInt(passed[codes[row]])
		}
	}
	s.all, s.selected = false, rows[:kept]
}

// asInt compiles to no branch, which the processor could not predict for a filter.
func asInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

// keepPassed keeps the selected rows that have passed.
func (s *Scanner) keepPassed() {
	if !slices.Contains(s.passed, false) {
		return
	}
	rows, kept := s.selected, 0
	if s.all {
		s.rows = buffer.Resize(s.rows, len(s.passed))
		rows = s.rows
		for row, passed := range s.passed {
			rows[kept] = int32(row)
			kept += asInt(passed)
		}
	} else {
		for i, passed := range s.passed {
			rows[kept] = rows[i]
			kept += asInt(passed)
		}
	}
	s.all, s.selected = false, rows[:kept]
}
