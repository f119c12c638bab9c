package ddl

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/sql"
)

// suspicion is a fault that an earlier release may have left in the rows of a table.
type suspicion struct {
	checks  []*internalv1.RowCheck
	finding string // quotes no values, because pg_monitor may read it
}

// InspectTable implements jobs.Tables.
func (al *Alterer) InspectTable(ctx context.Context, job *internalv1.Job) error {
	c := al.catalog.Snapshot()
	o, err := c.CurrentTable(job.Object)
	if err != nil {
		return err
	}
	if err := catalog.CheckUnchanging(c.State, job.Object); err != nil { // a job's own columns and constraints are incomplete
		return err
	}
	if catalog.DeletesRestoredRows(c.State) { // another erasure may yet delete the violating rows
		return fault.New(fault.Unavailable, "the restored cluster is still deleting erased rows")
	}
	if err := al.reader.CatchUp(ctx); err != nil {
		return err
	}
	var findings []string
	for _, name := range catalog.LeftoverColumns(c.Streams[ids.StreamID(job.Object)]) {
		findings = append(findings, fmt.Sprintf("the hidden column %q serves no index", name))
	}
	confirmed, err := al.confirm(ctx, o, suspicions(c, o))
	if err != nil {
		return err
	}
	findings = append(findings, confirmed...)
	if len(findings) > 0 {
		return fault.SQL(fault.Invalid, catalog.InconsistentState, "%s", strings.Join(findings, ", and "))
	}
	return nil
}

// confirm returns the findings of the suspicions for which a table has rows.
func (al *Alterer) confirm(ctx context.Context, o *sql.Object, suspicions []suspicion) (findings []string, _ error) {
	for _, s := range suspicions {
		for _, check := range s.checks {
			row, err := al.firstRow(ctx, check.Query, check.AsNode)
			if err = cmp.Or(al.checkUnaltered(o), err); err != nil {
				return nil, err
			}
			if row != nil {
				findings = append(findings, s.finding)
			}
		}
	}
	return findings, nil
}

// checkUnaltered returns a transient error if the queries that were written for a table no longer fit it.
func (al *Alterer) checkUnaltered(o *sql.Object) error {
	if now, gone := al.catalog.Snapshot().CurrentTable(o.Stream.Id); gone != nil || now.Name != o.Name || now.Stream.Schema != o.Stream.Schema {
		return fault.New(fault.Unavailable, "table %q was altered during its inspection", o.Name)
	}
	return nil
}

func violationOf(constraint string, checks []*internalv1.RowCheck) suspicion {
	return suspicion{checks, fmt.Sprintf("some rows violate constraint %q", constraint)}
}

// suspicions returns the checks for the columns and constraints that a table did not have when it was created. The catalog does not record that of
// UNIQUE constraints and foreign keys, so all of them are checked.
func suspicions(c *catalogcache.Snapshot, o *sql.Object) (out []suspicion) {
	from, def := rowSource{table: o}, c.Streams[ids.StreamID(o.Stream.Id)]
	for _, col := range o.Stream.Columns {
		first, added := firstVersion(o.Stream, col)
		nulls := hasNoNulls(o, col.Name)
		switch {
		case col.NotNull && (added || !first.NotNull):
			out = append(out, suspicion{from.check(nulls), fmt.Sprintf("column %q is NOT NULL but contains NULL", col.Name)})
		case added && col.Generated != "":
			nulls.violated = resolve.Quote(col.Name) + " IS NULL AND (" + col.Generated + ") IS NOT NULL"
			out = append(out, suspicion{from.check(nulls), fmt.Sprintf("generated column %q was not computed in some rows", o.ColumnText(o.Columns.Index(col.Name)))})
		case added && first.Default != "" && first.Fill == nil:
			out = append(out, suspicion{from.check(nulls), fmt.Sprintf("column %q was added with a DEFAULT but contains NULL", col.Name)})
		}
	}
	for _, check := range o.Stream.Checks {
		if len(o.Stream.Schemas) > 0 && !slices.ContainsFunc(o.Stream.Schemas[0].Checks, func(was *millracev1.Check) bool { return was.Expression == check.Expression }) {
			out = append(out, violationOf(check.Name, from.check(satisfies(o, check))))
		}
	}
	for _, u := range def.Uniques {
		out = append(out, violationOf(u.Name, from.uniqueCheck(u)))
	}
	for _, r := range def.References {
		out = append(out, violationOf(r.Name, from.referenceCheck(c, r)))
	}
	return out
}

// firstVersion returns a column as it was defined at first, and whether an ALTER added it.
func firstVersion(s *streamv1.Stream, col *millracev1.Column) (first *millracev1.Column, added bool) {
	for i, schema := range s.Schemas {
		if at := slices.IndexFunc(schema.Columns, func(c *millracev1.Column) bool { return c.Number == col.Number }); at >= 0 {
			return schema.Columns[at], i > 0
		}
	}
	return col, false
}
