package ddl

import (
	"context"
	"fmt"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/define"
	"github.com/millrace/millrace/sql/syntax"
)

func (ex *Executor) CreateEnum(ctx context.Context, st *syntax.CreateEnum, out result.Output) (string, error) {
	return ex.createType(ctx, "CREATE TYPE", &internalv1.TypeDef{Name: st.Name, Labels: st.Labels}, out)
}

func (ex *Executor) CreateDomain(ctx context.Context, st *syntax.CreateDomain, out result.Output) (string, error) {
	t, err := resolve.Plan(ctx, ex.names, func(c sql.Catalog) (*syntax.UserType, error) { return define.DomainOf(st, c) })
	if err != nil {
		return "", err
	}
	return ex.createType(ctx, "CREATE DOMAIN", &internalv1.TypeDef{
		Name: t.Name, Base: t.Base.Type.String(), Declared: t.Base.Declared.String(), Default: t.Default, NotNull: t.NotNull, Checks: t.Checks,
	}, out)
}

func (ex *Executor) createType(ctx context.Context, tag string, def *internalv1.TypeDef, out result.Output) (string, error) {
	if err := ex.tx.BeginDDL(tag); err != nil {
		return "", err
	}
	if err := ex.tx.CommitBeforeCreate(ctx, def.Name, false); err != nil {
		return "", err
	}
	res, err := ex.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_CreateType{CreateType: &internalv1.CreateType{Def: def}}})
	if err != nil {
		return "", err
	}
	if schema, name := ex.catalog.Snapshot().Split(def.Name); syntax.IsBuiltInType(name) {
		if err := out.Notice("01000", fmt.Sprintf("%s is also a built-in type; name the new type with its schema: %s.%s", name, syntax.NameText(schema), syntax.NameText(name))); err != nil {
			return "", err
		}
	}
	return tag, ex.tx.EndCreate(res, tag, def.Name, out)
}

func (ex *Executor) AlterEnum(ctx context.Context, st *syntax.AlterEnum, out result.Output) (string, error) {
	const tag = "ALTER TYPE"
	if err := ex.tx.BeginDDL(tag); err != nil {
		return "", err
	}
	if err := ex.tx.CommitBeforeDDL(ctx); err != nil {
		return "", err
	}
	res, err := ex.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_AlterType{AlterType: &internalv1.AlterType{
		Name: st.Name, AddLabel: st.Label, Before: st.Before, After: st.After, IfNotExists: st.IfNotExists, RenameLabel: st.Renamed,
	}}})
	if err != nil {
		return "", err
	}
	if res.Notice != "" {
		return tag, out.Notice("42710", res.Notice)
	}
	return tag, ex.tx.EndDDL(tag, out)
}

func (ex *Executor) dropTypes(ctx context.Context, st *syntax.Drop, out result.Output) error {
	for _, name := range st.Names {
		if t := ex.catalog.Snapshot().Types[name]; t != nil && st.Kind == syntax.ObjectDomain && !t.IsDomain() {
			return fault.SQL(fault.Invalid, "42809", "%q is not a domain", name)
		}
	}
	res, err := ex.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_DropTypes{DropTypes: &internalv1.DropTypes{Names: st.Names, IfExists: st.IfExists}}})
	if err != nil {
		return err
	}
	return result.SendNotices(res, out)
}

// useTypes resolves the enums and domains among the columns of a new table or stream.
func (ex *Executor) useTypes(ctx context.Context, src *syntax.Source, columns []syntax.ColumnDef) error {
	_, err := resolve.Plan(ctx, ex.names, func(c sql.Catalog) (struct{}, error) { return struct{}{}, bind.ResolveTypes(src, columns, c) })
	return err
}
