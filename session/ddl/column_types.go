package ddl

import (
	"context"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/define"
)

// A type change that converts values adds a helper column, computes it from the old column, and then swaps the two. See sql/define/alter_type.go.

// convert adds the helper columns and computes them in the existing rows.
func (al *Alterer) convert(ctx context.Context, table string, def *millracev1.Stream, made []*millracev1.Column, changes []define.ColumnChange) error {
	if len(made) == 0 {
		return nil
	}
	if err := al.dropHelperColumns(ctx, table, made); err != nil { // left over if a node crashed during an earlier attempt
		return err
	}
	if err := al.addComputed(ctx, table, made); err != nil {
		return err
	}
	for _, ch := range changes {
		if ch.Become == nil || !isNotNull(def, ch.Column) {
			continue
		}
		err := fault.SQL(fault.Invalid, "23502", "column %q of relation %q contains null values", ch.Column, table)
		if err := al.verifyRows(ctx, resolve.Quote(table), rowCondition{violated: resolve.Quote(ch.Become.Name) + " IS NULL", err: err}); err != nil {
			return err
		}
	}
	return nil
}

// addComputed adds hidden generated columns and computes them in the existing rows.
func (al *Alterer) addComputed(ctx context.Context, table string, made []*millracev1.Column) error {
	if len(made) == 0 {
		return nil
	}
	o, err := resolve.WithCatalog(ctx, al.catalog, func(c sql.Catalog) (*sql.Object, error) { return resolve.Table(c, table) })
	if err != nil {
		return err
	}
	add := &internalv1.AlterColumns{Name: table}
	for _, c := range made {
		change, err := al.columnChange(ctx, o.Stream, define.ColumnChange{Column: c.Name, Add: c})
		if err != nil {
			return err
		}
		add.Changes = append(add.Changes, change)
	}
	if _, err := al.alter(ctx, add); err != nil {
		return err
	}
	for _, c := range made {
		if err := al.backfill(ctx, table, c); err != nil {
			return err
		}
	}
	return nil
}

func isNotNull(def *millracev1.Stream, column string) bool {
	for _, c := range def.Columns {
		if c.Name == column {
			return c.NotNull
		}
	}
	return false
}

// dropHelperColumns drops those of the helper columns that exist.
func (al *Alterer) dropHelperColumns(ctx context.Context, table string, made []*millracev1.Column) error {
	drop := &internalv1.AlterColumns{Name: table, IfExists: true}
	o, ok := al.catalog.Snapshot().Lookup(table)
	for _, c := range made {
		if ok && o.Columns.Index(c.Name) >= 0 {
			drop.Changes = append(drop.Changes, &internalv1.ColumnChange{Column: c.Name, Lenient: true, What: &internalv1.ColumnChange_Drop{Drop: true}})
		}
	}
	if len(drop.Changes) == 0 {
		return nil
	}
	_, err := al.alter(ctx, drop)
	return err
}
