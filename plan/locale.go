package plan

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/record"
)

// localFunctions are those that depend on what a client has set about times, if there is a time among their arguments or results.
var localFunctions = map[string]bool{
	"date_trunc": true, "extract": true, "date_part": true, "add": true, "sub": true, "age": true, "to_char": true,
	"to_timestamp": true, "make_timestamptz": true, "generate_series": true,
	"to_jsonb": true, "record_to_jsonb": true, "record_in": true, "record_array_in": true, "array_to_string": true,
	"json_path_value": true, "json_path_query": true,
}

// LocalFunction reports whether a function can depend on the session's time zone or styles.
func LocalFunction(name string) bool { return localFunctions[name] }

// IsZonedPath reports whether a function evaluates a JSON path in the session's time zone.
func IsZonedPath(name string) bool {
	return strings.HasPrefix(name, "jsonb_path_") && strings.HasSuffix(name, "_tz")
}

// LocalCast tells whether a cast depends on what a client has set about times.
func LocalCast(from, to record.Type) bool {
	switch a, b := from.Elem(), to.Elem(); {
	case b == record.Text:
		return a == record.Row || a == record.IntervalT || isTime(a)
	case a == record.Text:
		return isTime(b)
	case a == record.TimestampTZ:
		return b == record.Timestamp || b == record.Date || b == record.Time
	default:
		return b == record.TimestampTZ && a != b
	}
}

func isTime(t record.Type) bool {
	return t == record.TimestampTZ || t == record.Timestamp || t == record.Date
}

// local tells whether e itself depends on what a client has set about times.
func (e *Expr) local() bool {
	switch e.Kind {
	case ExprCast:
		return LocalCast(e.Args[0].Type, e.Type)
	case ExprCall:
		types := []record.Type{e.Type}
		for i := range e.Args {
			types = append(types, e.Args[i].Type)
		}
		return localFunctions[e.Func] && anyLocal(types) || IsZonedPath(e.Func)
	}
	return false
}

func anyLocal(types []record.Type) bool {
	for _, t := range types {
		if t = t.Elem(); t == record.Row || isTime(t) {
			return true
		}
	}
	return false
}

// Localize makes e tell times as l says. What is marked with the standard locale, as a text says it that is kept, goes on to tell them in that.
func (e *Expr) Localize(l *record.Locale) { e.localize(l, nil) }

// localize is Localize of a part of an expression that tells times as within says.
func (e *Expr) localize(l, within *record.Locale) {
	want := l
	if e.Locale != nil {
		e.Locale, want = nil, nil
	}
	if want != within && e.local() {
		if e.Locale, within = want, want; want == nil {
			e.Locale = &record.Locale{}
		}
	}
	for i := range e.Args {
		e.Args[i].localize(l, within)
	}
}

// Localize does so for all expressions of the stages, and for their set-returning functions. It is called once: it takes the marks away.
func Localize(stages []Stage, l *record.Locale) {
	for i := range stages {
		for j := range stages[i].Ops {
			op := &stages[i].Ops[j]
			for _, e := range op.exprs() {
				e.Localize(l)
			}
			op.localizeSeries(l)
		}
	}
}

func (op *Op) localizeSeries(l *record.Locale) {
	if u := op.Unnest; u != nil {
		types := make([]record.Type, len(u.Args))
		for i := range u.Args {
			types[i] = u.Args[i].Type
		}
		if anyLocal(types) || IsZonedPath(u.Func) || slices.ContainsFunc(u.Parts, func(p UnnestPart) bool { return IsZonedPath(p.Func) }) {
			u.Locale = l
		}
	}
	if op.Recursive != nil {
		for i := range op.Recursive.Ops {
			op.Recursive.Ops[i].localizeSeries(l)
		}
	}
}
