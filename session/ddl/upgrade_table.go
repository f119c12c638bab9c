package ddl

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/service/jobs"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
)

// MigrateTable implements jobs.Upgrades. It reads no rows unless an expression of the table calls a function whose meaning has changed.
func (al *Alterer) MigrateTable(ctx context.Context, log uint64) (*internalv1.UpgradeFinding, error) {
	c := al.catalog.Snapshot()
	o, err := c.CurrentTable(log)
	if err != nil {
		return nil, fault.Wrap(fault.Unavailable, err, "the table is being changed")
	}
	if err := catalog.CheckUnchanging(c.State, log); err != nil { // a job's own columns and constraints are incomplete
		return nil, err
	}
	if err := al.reader.CatchUp(ctx); err != nil {
		return nil, err
	}
	// The columns come first, because a constraint may read them.
	var findings []string
	if err = al.recomputeColumns(ctx, o); err == nil {
		findings, err = al.confirm(ctx, o, outdatedConstraints(o, c.Streams[ids.StreamID(log)]))
	}
	if changed := al.checkUnaltered(o); changed != nil {
		return nil, changed
	}
	switch f, _ := errors.AsType[*fault.Error](err); {
	case err == nil:
	case f == nil || jobs.Transient(err) || ctx.Err() != nil:
		return nil, err
	case f.Rule != nil && f.Rule.Constraint != "":
		findings = []string{fmt.Sprintf("the new values of its generated columns or indexes would violate constraint %q", f.Rule.Constraint)}
	default: // the message may quote values
		findings = []string{"computing its expressions fails with SQLSTATE " + f.GetSQLState()}
	}
	if len(findings) == 0 {
		return nil, nil
	}
	return &internalv1.UpgradeFinding{
		Object: log, Text: fmt.Sprintf("table %q uses a function whose meaning has changed, and %s", o.Name, strings.Join(findings, ", and ")),
		Remedy: "correct the rows, or drop the column, index or constraint; the table is checked again within 10 minutes",
	}, nil
}

// recomputeColumns updates the rows whose generated columns differ from their expressions. That includes the hidden columns of indexes.
func (al *Alterer) recomputeColumns(ctx context.Context, o *sql.Object) error {
	var set, differs []string
	for i, col := range o.Stream.Columns {
		if col.Generated == "" {
			continue
		}
		row := bind.NewStoredRow(o.ExpressionSource(col.Generated), "a generated column")
		row.Add(o.Name, o.Columns)
		n, err := row.Generated(o.Columns[i], col.Generated)
		if err != nil {
			return err
		}
		if name := resolve.Quote(col.Name); new(row.Expr(n)).MayHaveChanged() {
			set = append(set, name+" = DEFAULT")
			differs = append(differs, fmt.Sprintf("%s IS DISTINCT FROM CAST((%s) AS %s)", name, col.Generated, o.Columns[i].TypeName()))
		}
	}
	if len(set) == 0 {
		return nil
	}
	table, where := resolve.Quote(o.Name), " WHERE "+strings.Join(differs, " OR ")
	// A table that rejects UPDATE, such as one that a source fills, needs attention only if a row differs.
	if row, err := al.firstRow(ctx, "SELECT 1 FROM "+table+where+" LIMIT 1", false); row == nil || err != nil {
		return err
	}
	_, err := runText(ctx, al.session, "UPDATE "+table+" SET "+strings.Join(set, ", ")+where)
	return err
}

// outdatedConstraints returns the checks for the constraints whose conditions had another meaning when they were created.
func outdatedConstraints(o *sql.Object, def *internalv1.StreamDef) (out []suspicion) {
	isOutdated := func(check *millracev1.Check) bool {
		p, err := plan.Unmarshal(check.GetCondition())
		return err == nil && p.OutdatedCall() != ""
	}
	from := rowSource{table: o}
	for _, check := range o.Stream.Checks {
		if isOutdated(check) {
			out = append(out, violationOf(check.Name, from.check(satisfies(o, check))))
		}
	}
	for _, u := range def.Uniques {
		if isOutdated(u.Where) {
			out = append(out, violationOf(u.Name, from.uniqueCheck(u)))
		}
	}
	return out
}
