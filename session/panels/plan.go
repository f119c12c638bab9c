package panels

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/dataflow/expr/timefn"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/deparse"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// digest identifies a computation. Equal digests give equal results at the same tick.
type digest [sha256.Size]byte

// planned is a panel as one role may evaluate it.
type planned struct {
	Panel
	err     error          // why the role cannot evaluate it
	query   *syntax.Select // with the filter of the time range
	plan    *plan.Plan
	columns record.Schema
	rows    *deparse.RowSelector // nil unless the result has rows of one materialized view
	inputs  []reading.Input
	ranged  bool // the time range applies to it
	pure    bool // its result depends only on the rows of its inputs
	digest  digest
}

// planPanel plans a panel with the viewer's privileges.
func (v *Viewer) planPanel(ctx context.Context, panel Panel, w Window) *planned {
	p := &planned{Panel: panel}
	p.err = v.planInto(ctx, p, w)
	return v.withDigest(p)
}

// moveWindow is planPanel for a later window of the same range, which spares most of the work.
func (v *Viewer) moveWindow(ctx context.Context, old *planned, w Window) *planned {
	switch {
	case old.err != nil:
		return v.planPanel(ctx, old.Panel, w)
	case !old.ranged:
		return old
	}
	p := *old
	if p.plan, p.err = v.planInZone(ctx, p.query, w); p.err == nil {
		p.inputs = reading.InputsOf(p.plan)
	}
	return v.withDigest(&p)
}

func (v *Viewer) withDigest(p *planned) *planned {
	var encoded []byte
	if p.err == nil {
		encoded, p.err = plan.Marshal(p.plan)
	}
	h := sha256.New()
	// The rows of pg_catalog and the results of its functions depend on the role, without appearing in the plan.
	if p.err == nil && p.plan.ReadsSystem() {
		fmt.Fprintf(h, "role %d %q\n", v.Auth.Current().Role, v.Auth.Current().Name)
		if user := v.Auth.Login.User; user != nil {
			h.Write(user.Claims)
		}
	}
	memory := v.Catalog.Policy().RoleByID(v.Auth.Login.Role).GetQueryMemory()
	fmt.Fprintf(h, "%q %q %q %d %v\n%s", p.Name, p.Query, p.Options, memory, p.err, encoded)
	h.Sum(p.digest[:0])
	return p
}

func (v *Viewer) planInto(ctx context.Context, p *planned, w Window) error {
	query, err := v.parse(p.Query)
	if err != nil {
		return err
	}
	if p.plan, err = v.planSelect(ctx, query, w); err != nil {
		return err
	}
	p.columns = p.plan.Output
	p.rows = deparse.SelectorOfQuery(query, p.plan.Origins, func(id uint64) *sql.Object { return v.Catalog.Snapshot().Objects[ids.StreamID(id)] })
	filtered, err := timeColumn(p.Name, p.Options, p.columns)
	if err != nil {
		return err
	}
	axis, limit := v.Hub.Display.TimeAxis(p.Options, p.columns)
	if filtered < 0 {
		filtered = axis
	}
	p.ranged = filtered >= 0 || query.HasParameters()
	if w == AllTime {
		filtered = -1
	}
	if filtered >= 0 || axis >= 0 {
		if query, err = v.parse(restrict(p.Query, len(p.columns), filtered, axis, limit)); err != nil {
			return err
		}
	}
	if filtered >= 0 || axis >= 0 || p.ranged && v.Range.Zone != "" {
		if p.plan, err = v.planInZone(ctx, query, w); err != nil {
			return err
		}
	}
	p.query, p.inputs, p.pure = query, reading.InputsOf(p.plan), IsPure(p.plan)
	return nil
}

func (v *Viewer) planSelect(ctx context.Context, query *syntax.Select, w Window) (*plan.Plan, error) {
	return resolve.Plan(ctx, v.Names, func(c sql.Catalog) (*plan.Plan, error) { return planQuery(query, w, c) })
}

// planInZone is planSelect for a panel to which the time range applies.
func (v *Viewer) planInZone(ctx context.Context, query *syntax.Select, w Window) (_ *plan.Plan, err error) {
	if v.Range.Zone != "" {
		own, zoned := v.Names.Locale, record.Locale{}
		if own != nil {
			zoned = *own
		}
		if zoned.Zone, zoned.Clocks, err = timefn.SessionZone(v.Range.Zone); err != nil {
			return nil, err
		}
		v.Names.Locale = &zoned
		defer func() { v.Names.Locale = own }()
	}
	return v.planSelect(ctx, query, w)
}

func (v *Viewer) parse(text string) (*syntax.Select, error) {
	all, err := (&parser.Parser{Known: v.Catalog.Snapshot().Known, Names: v.Names}).Parse(text)
	if err != nil {
		return nil, err
	}
	if len(all) == 1 {
		if query, ok := all[0].(*syntax.Select); ok {
			return query, nil
		}
	}
	return nil, fault.New(fault.Invalid, "the query of a panel must be one SELECT")
}

// restrict returns a query for the rows whose column filtered is in the window, and of those the newest by column axis. Either index may be -1. The
// columns get new names, because those of a result need not be unique.
func restrict(query string, columns, filtered, axis, limit int) string {
	names := make([]string, columns)
	for i := range names {
		names[i] = fmt.Sprint("c", i)
	}
	text := fmt.Sprintf("SELECT * FROM (%s) AS panel (%s)", query, strings.Join(names, ", "))
	if filtered >= 0 {
		text += fmt.Sprintf(" WHERE c%d >= $1 AND c%[1]d < $2", filtered)
	}
	if axis >= 0 {
		text += fmt.Sprintf(" ORDER BY c%d DESC NULLS LAST LIMIT %d", axis, limit)
	}
	return text
}

// IsPure reports whether a plan's result can change only if the rows of its inputs do.
func IsPure(p *plan.Plan) bool {
	moves := func(e plan.Expr) bool {
		_, volatile := plan.Volatile(e.Func)
		return volatile || e.Kind == plan.ExprNow || e.Kind == plan.ExprTick
	}
	return !p.ReadsSystem() && !p.HasExpr(moves) && !slices.ContainsFunc(p.Stages, func(s plan.Stage) bool {
		return slices.ContainsFunc(s.Ops, func(op plan.Op) bool { return op.Scan != nil && op.Scan.Kind == plan.ScanDead })
	})
}
