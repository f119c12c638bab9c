package compile

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// ErrMetricReadsSystem rejects a relation for PromQL. A selector reads metrics that it does not name, so their authors must not be able to act as
// its role.
var ErrMetricReadsSystem = fault.SQL(fault.Unsupported, "0A000", "a metric cannot use promql(), pg_catalog or volatile functions; use a recording rule or a materialized view")

// maxMetricLabels bounds the label columns of a metric.
const maxMetricLabels = 50

// CheckMetric checks the query of CREATE METRIC, whose columns CheckPlainView has returned.
func CheckMetric(v *syntax.CreatePlainView, columns record.Schema, c sql.Catalog) error {
	fail := func(state, hint, format string, args ...any) error {
		return v.Src.Fail(v.NameAt, state, hint, format, args...)
	}
	value, time := columns.Index("value"), columns.Index("time")
	isTime := func(f record.Field) bool { return f.Type.IsInstant() || f.Type == record.Date }
	switch other := slices.IndexFunc(columns, isTime); {
	case value < 0:
		return fail(syntax.StateNoColumn, "name one with AS value", `metric %q needs a column "value"`, v.Name)
	case !slices.Contains([]record.Type{record.BigInt, record.Double, record.Numeric}, columns[value].Type):
		return fail("42804", "cast it to DOUBLE PRECISION", "the value of metric %q has type %s", v.Name, columns[value].Type)
	case time >= 0 && !isTime(columns[time]):
		return fail("42804", "use a timestamp or a date", "the time of metric %q has type %s", v.Name, columns[time].Type)
	case time < 0 && other >= 0:
		return fail(syntax.StateNoColumn, "name it with AS time, or cast it to TEXT to make it a label", `metric %q has no column "time", but %q is a time`, v.Name, columns[other].Name)
	case len(columns) > maxMetricLabels:
		return fail("54011", "", "metric %q has more than %d columns", v.Name, maxMetricLabels)
	case slices.ContainsFunc(columns, func(f record.Field) bool { return strings.HasPrefix(f.Name, "__") }):
		return fail(syntax.StateReservedName, "give the column an alias with AS", "label names that begin with two underscores are reserved")
	}
	p, err := PlanSelect(v.Query, c)
	if err == nil && p.ReadsSystem() {
		return ErrMetricReadsSystem
	}
	return err
}

// ruleColumns are the columns of an alert for Prometheus rules, before plan.AlertColumns.
var ruleColumns = record.Schema{{Name: "labels", Type: record.JSONB}, {Name: "annotations", Type: record.JSONB}, {Name: "value", Type: record.Double}}

// planRuleAlert plans an alert whose query has the state of its instances already.
func planRuleAlert(s *syntax.CreateAlert, c sql.Catalog) (p *plan.Plan, dependsOn []uint64, err error) {
	if p, dependsOn, err = PlanView(&s.CreateView, c); err != nil {
		return nil, nil, err
	}
	same := slices.EqualFunc(p.Output, slices.Concat(ruleColumns, plan.AlertColumns), func(a, b record.Field) bool { return a.Name == b.Name && a.Type == b.Type })
	if !same || !slices.Equal(p.Key, []int{0}) || s.For+s.Keep > 0 || s.Until != nil || len(s.Labels) > 0 {
		return nil, nil, s.Src.Fail(s.NameAt, syntax.StateParameter, "use CREATE RULES", "option prometheus is only for the alerts of rule files")
	}
	return p, dependsOn, nil
}
