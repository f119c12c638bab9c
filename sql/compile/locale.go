package compile

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
	"github.com/millrace/millrace/sql/typing"
)

// LocaleWarning returns a warning if the query of a materialized view, alert or sink may have another result in the session, whose time zone
// and styles it does not use. Otherwise it returns "".
func LocaleWarning(name string, query *syntax.Select, c sql.Catalog) string {
	return localeWarning(strconv.Quote(name), sql.LocaleOf(c), func(l *record.Locale) []*tree.Node { return boundNodes(query, c, l) })
}

// LiteralWarning is LocaleWarning for a plain view, in which only the literals ignore the session's settings.
func LiteralWarning(name string, query *syntax.Select, c sql.Catalog) string {
	return literalWarning(strconv.Quote(name), sql.LocaleOf(c), func(l *record.Locale) []*tree.Node { return boundNodes(query, c, l) })
}

// nodesIn binds something in a locale, and returns all of its expressions and their parts.
type nodesIn func(*record.Locale) []*tree.Node

func localeWarning(subject string, l *record.Locale, bound nodesIn) string {
	if l == nil {
		return ""
	}
	nodes := bound(l)
	switch {
	case l.Clocks != nil && slices.ContainsFunc(nodes, func(n *tree.Node) bool { return dependsOnZone(n, l.Clocks) }):
		return fmt.Sprintf("%s is computed in UTC, not in the session's time zone %s, so its results can differ from those of a query; "+
			"name the zone with AT TIME ZONE", subject, l.Zone)
	case slices.ContainsFunc(nodes, func(n *tree.Node) bool { return dependsOnStyle(n, l) }):
		return fmt.Sprintf("%s is computed with the default DateStyle and IntervalStyle, not with those of the session; name the format with to_char or to_date", subject)
	}
	return literalWarning(subject, l, bound)
}

func literalWarning(subject string, l *record.Locale, bound nodesIn) string {
	literals := func(l *record.Locale) []*tree.Node {
		return slices.DeleteFunc(bound(l), func(n *tree.Node) bool { return n.Kind != plan.ExprConst || !isDateOrTimestamp(n.Type) })
	}
	if slices.EqualFunc(literals(l), literals(nil), tree.Same) {
		return ""
	}
	return fmt.Sprintf("the literals in %s are read in UTC and month first, not with the session's time zone and DateStyle; write them like '2026-03-14 09:00+01'", subject)
}

// appendParts appends an expression and all of its parts.
func appendParts(nodes []*tree.Node, root *tree.Node) []*tree.Node {
	root.Walk(func(n *tree.Node) bool {
		nodes = append(nodes, n)
		return true
	})
	return nodes
}

// zonedFrame is the function of a call that stands for a RANGE frame with a time zone.
const zonedFrame = "zoned frame"

// boundNodes returns all expressions of a query and their parts, with a call for each set-returning function and zonedFrame. It returns nil if the query is invalid.
func boundNodes(query *syntax.Select, c sql.Catalog, l *record.Locale) (nodes []*tree.Node) {
	a := bind.NewAnalyzer(query.Src, c, typing.ParametersOf(query.Base))
	a.Client = l
	q, err := a.Query(query)
	if err != nil {
		return nil
	}
	a.WalkAll(q.Rel, func(r *tree.Rel) {
		for _, root := range r.Nodes() {
			nodes = appendParts(nodes, root)
		}
		if r.Over != nil && slices.ContainsFunc(r.Over.Funcs, func(f *tree.OverCall) bool { return f.Frame.Zone != "" }) {
			nodes = append(nodes, tree.Call(zonedFrame, record.Unknown, 0))
		}
		if r.Unnest != nil {
			nodes = append(nodes, tree.Call(r.Unnest.Func, record.Unknown, 0, r.Unnest.Args...))
		}
	})
	return nodes
}

func isDateOrTimestamp(t record.Type) bool { return t.Elem().IsInstant() || t.Elem() == record.Date }

// dependsOnZone reports whether n itself can have another value in a time zone than in UTC.
func dependsOnZone(n *tree.Node, zone *time.Location) bool {
	zoned := func(n *tree.Node) bool { return n.Type.Elem() == record.TimestampTZ }
	hasZoned := func(n *tree.Node) bool { return zoned(n) || n.Type.Elem() == record.Row && tree.Contains(n, zoned) }
	switch {
	case n.Kind == plan.ExprCall && (n.Func == zonedFrame || plan.IsZonedPath(n.Func)):
		return true
	case !zoned(n) && !slices.ContainsFunc(n.Args, hasZoned):
		return false
	case n.Kind == plan.ExprCast:
		return plan.LocalCast(n.Args[0].Type, n.Type)
	case n.Kind != plan.ExprCall || !plan.LocalFunction(n.Func):
		return false
	}
	switch n.Func {
	case "date_trunc", "extract", "date_part":
		return len(n.Args) == 2 && unitDependsOnZone(strings.ToLower(string(n.Args[0].Value.Bytes)), n.Func == "date_trunc", zone)
	case "add", "sub", "generate_series":
		return slices.ContainsFunc(n.Args, mayHaveDays)
	case "to_timestamp":
		return len(n.Args) == 2
	case "make_timestamptz":
		return len(n.Args) == 6
	}
	return true
}

// unitDependsOnZone is dependsOnZone for truncating to a unit, or for extracting it.
func unitDependsOnZone(unit string, truncates bool, zone *time.Location) bool {
	unit = strings.TrimSuffix(unit, "s")
	if truncates && unit == "hour" || !truncates && unit == "minute" {
		return slices.ContainsFunc([]time.Month{time.January, time.July}, func(month time.Month) bool {
			return time.Date(2026, month, 1, 0, 0, 0, 0, time.UTC).In(zone).Minute() != 0
		})
	}
	return !slices.Contains([]string{"epoch", "minute", "second", "millisecond", "microsecond"}, unit)
}

// mayHaveDays reports whether n is an interval that can have days or months, whose lengths depend on the time zone.
func mayHaveDays(n *tree.Node) bool {
	switch {
	case n.Type != record.IntervalT:
		return false
	case n.Kind == plan.ExprConst:
		return n.Value.Interval.Days != 0 || n.Value.Interval.Months != 0
	case n.Kind == plan.ExprCall && (n.Func == "mul" || n.Func == "div" || n.Func == "neg"):
		return slices.ContainsFunc(n.Args, mayHaveDays)
	}
	return true
}

// dependsOnStyle reports whether n is a cast that the session's DateStyle or IntervalStyle changes.
func dependsOnStyle(n *tree.Node, l *record.Locale) bool {
	if n.Kind != plan.ExprCast {
		return false
	}
	var standard record.Locale
	from, to := n.Args[0].Type.Elem(), n.Type.Elem()
	return to == record.Text && (isDateOrTimestamp(from) && l.Dates != standard.Dates || from == record.IntervalT && l.Interval != standard.Interval) ||
		from == record.Text && isDateOrTimestamp(to) && l.Order != standard.Order
}
