package panels

import (
	"context"
	"slices"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/syntax"
)

// planQuery plans a panel's query for a window.
func planQuery(query *syntax.Select, w Window, c sql.Catalog) (*plan.Plan, error) {
	bound := compile.WithValues(query, []record.Value{{Type: record.TimestampTZ, Int: w.From}, {Type: record.TimestampTZ, Int: w.To}})
	p, err := compile.PlanSelect(bound.(*syntax.Select), c)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(reading.InputsOf(p), func(in reading.Input) bool { return in.AsOf > 0 }) {
		return nil, fault.SQL(fault.Unsupported, "0A000", "a panel cannot use AS OF, because all panels read the same tick; remove the clause")
	}
	// A panel runs as whoever opens the dashboard, so its author must not be able to act on that role's behalf.
	if calls := Effects(p, c); len(calls) > 0 {
		return nil, fault.SQL(fault.Invalid, "25006", "a panel cannot call %s(), because the query of a panel must be read-only", calls[0])
	}
	return p, nil
}

// Effects returns the functions in a plan that do more than compute a value, such as nextval and pg_terminate_backend.
func Effects(p *plan.Plan, c sql.Catalog) (calls []string) {
	p.HasExpr(func(e plan.Expr) bool {
		if _, harmless := plan.Volatile(e.Func); e.Kind == plan.ExprSystem && !harmless && e.Func != syntax.PromQLFunction {
			if f := c.(sql.SystemCatalog).SystemFunction(e.Func); f != nil && f.Volatile {
				calls = append(calls, e.Func)
			}
		}
		return false
	})
	return calls
}

// Check plans a new panel with the privileges of its author, and returns the relations that it reads.
func Check(ctx context.Context, names *resolve.Resolver, panel *syntax.Panel) ([]resolve.Use, error) {
	p, uses, err := resolve.PlanUses(ctx, names, func(c sql.Catalog) (*plan.Plan, error) { return planQuery(panel.Query, AllTime, c) })
	if err != nil {
		return nil, err
	}
	_, err = timeColumn(panel.Name, panel.Options, p.Output)
	return uses, err
}

// timeColumn returns the index of the column to which the time range applies, or -1.
func timeColumn(panel string, options map[string]string, columns record.Schema) (int, error) {
	name := options["time_column"]
	if name == "" {
		return -1, nil
	}
	switch i := columns.Index(name); {
	case i < 0:
		return 0, fault.SQL(fault.Invalid, "42703", "the query of panel %q has no column %q; set time_column to a column of its result", panel, name)
	case !columns[i].Type.IsInstant() && columns[i].Type != record.Date:
		return 0, fault.SQL(fault.Invalid, "42804", "time_column %q of panel %q has type %s; use a timestamp or a date", name, panel, columns[i].Type)
	default:
		return i, nil
	}
}
