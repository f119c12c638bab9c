package plan

import (
	"strconv"
	"strings"

	"github.com/millrace/millrace/record"
)

// revised is the functions, with the number of their arguments, that once gave another result than PostgreSQL's for some arguments.
// The state of a view made then was built with that result, and each row that leaves it has to meet what it left there: so the
// view, whose plan has the function's plain name, goes on with it. The plans of later views have it with its revision.
// An ad-hoc query keeps no state, and takes the latest whatever the name.
var revised = map[string]bool{
	// the longest match, as the first quantifier says, and not the first alternative's
	"regexp_count/2": true, "regexp_count/3": true, "regexp_count/4": true,
	"regexp_instr/2": true, "regexp_instr/3": true, "regexp_instr/4": true, "regexp_instr/5": true, "regexp_instr/6": true, "regexp_instr/7": true,
	"regexp_match/2": true, "regexp_match/3": true, "regexp_matches/2": true, "regexp_matches/3": true,
	"regexp_replace/3": true, "regexp_replace/4": true, "regexp_replace/5": true, "regexp_replace/6": true,
	"regexp_split_to_array/2": true, "regexp_split_to_array/3": true, "regexp_split_to_table/2": true, "regexp_split_to_table/3": true,
	"regexp_substr/2": true, "regexp_substr/3": true, "regexp_substr/4": true, "regexp_substr/5": true, "regexp_substr/6": true,

	"make_timestamptz/7": true, // +02 is east of Greenwich
	"timezone/2":         true, // CET, EET, MET and WET have no summer time
	"date_trunc/3":       true, // likewise
	"to_timestamp/2":     true, // fractions are rounded, and numbers have as many digits as there are
	"to_date/2":          true, // likewise; no day 366 but in leap years
	"to_char/2":          true, // of, tzh and tzm; no keywords in mixed case

	"array_fill/2": true, "record_in/2": true, "record_array_in/2": true, // see later
	"extract/2": true, "date_part/2": true, "json_path_value/6": true, "json_path_query/6": true,
}

// later is the revised functions whose results may have what came later than their types (record.IsLater); by their plain names they fail instead.
var later = map[string]bool{"array_fill": true, "record_in": true, "record_array_in": true, "json_path_value": true, "json_path_query": true}

// extracts is the functions of the fields of a time. Those of an infinite one are infinite.
var extracts = map[string]bool{"extract": true, "date_part": true}

// MakesLater tells whether a function, or a cast between types, makes values for which record.IsLater holds of others, if it is called by its revision.
func (e *Expr) MakesLater() bool {
	name, _ := Plain(e.Func)
	switch e.Kind {
	case ExprCall:
		if extracts[name] {
			t := e.Args[1].Type
			return t.IsInstant() || t == record.Date
		}
		return later[name] && (e.Type.IsArray() || e.Type == record.Numeric || e.Type == record.Row)
	case ExprCast:
		from := e.Args[0].Type
		return from == record.Text && e.Type.IsArray() || (from.Elem() == record.Text || from.Elem() == record.Double) && e.Type.Elem() == record.Numeric
	}
	return false
}

const revision = "@2"

// Revise makes the stages of a view that is planned now call the functions by their latest revision.
func Revise(stages []Stage) {
	eachCall(stages, func(name *string, args int) {
		if revised[*name+"/"+strconv.Itoa(args)] {
			*name += revision
		}
	})
	for i := range stages {
		for j := range stages[i].Ops {
			for _, e := range stages[i].Ops[j].exprs() {
				e.reviseCasts()
			}
		}
	}
}

func (e *Expr) reviseCasts() {
	if e.Kind == ExprCast && e.MakesLater() {
		e.Func = revision
	}
	// A cast to REAL; see record.Declared.FitExact. Other declarations keep the plain name, so that their plans stay the same.
	if e.Kind == ExprCall && e.Func == "assign" && e.Args[1].Const != nil {
		if d, _ := record.ParseDeclared(string(e.Args[1].Const.Bytes)); d.HasReal() {
			e.Func += revision
		}
	}
	for i := range e.Args {
		e.Args[i].reviseCasts()
	}
}

// Plain returns the name of a function from a plan as users know it, and whether it is called by its revision.
func Plain(name string) (plain string, latest bool) { return strings.CutSuffix(name, revision) }

// eachCall calls f with the names of all functions of the stages, and the number of their arguments.
func eachCall(stages []Stage, f func(name *string, args int)) {
	for i := range stages {
		for j := range stages[i].Ops {
			op := &stages[i].Ops[j]
			for _, e := range op.exprs() {
				e.eachCall(f)
			}
			op.eachSeries(f)
		}
	}
}

// eachSeries is eachCall for the set-returning functions of an operator.
func (op *Op) eachSeries(f func(name *string, args int)) {
	if u := op.Unnest; u != nil {
		f(&u.Func, len(u.Args))
		for k := range u.Parts {
			f(&u.Parts[k].Func, u.Parts[k].Args)
		}
	}
	for i := range op.nested() {
		op.nested()[i].eachSeries(f)
	}
}

func (e *Expr) eachCall(f func(name *string, args int)) {
	if e.Kind == ExprCall {
		f(&e.Func, len(e.Args))
	}
	for i := range e.Args {
		e.Args[i].eachCall(f)
	}
}
