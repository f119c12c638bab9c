package ddl

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/session/txn"
	"github.com/millrace/millrace/sql/syntax"
)

// CreateSchema runs CREATE SCHEMA. With AUTHORIZATION it transfers ownership afterwards.
func (ex *Executor) CreateSchema(ctx context.Context, st *syntax.CreateSchema, out result.Output) (string, error) {
	const tag = "CREATE SCHEMA"
	if err := ex.tx.BeginDDL(tag); err != nil {
		return "", err
	}
	name, owner := st.Name, ""
	if st.Owner != nil {
		var err error
		if owner, err = ex.roles.ResolveOwner(*st.Owner); err != nil {
			return "", err
		}
		if ex.catalog.Policy().Role(owner) == nil {
			return "", fault.SQL(fault.NotFound, "42704", "role %q does not exist", owner)
		}
		name = cmp.Or(name, owner)
	}
	if name == syntax.PublicSchema { // scripts drop and recreate it
		return tag, out.Notice("42P06", `schema "public" already exists, skipping`)
	}
	// Like every CREATE, this commits the transaction's earlier changes.
	if err := ex.tx.CommitBeforeDDL(ctx); err != nil {
		return "", err
	}
	res, err := ex.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_CreateSchema{CreateSchema: &internalv1.CreateSchema{
		Def: &internalv1.SchemaDef{Name: name}, IfNotExists: st.IfNotExists,
	}}})
	if err != nil {
		return "", err
	}
	if res.Notice != "" {
		return tag, out.Notice("42P06", res.Notice)
	}
	if owner != "" {
		err := ex.roles.Propose(ctx, []*internalv1.AccessChange{{What: &internalv1.AccessChange_SetOwner{SetOwner: &internalv1.SetOwner{
			Object: &internalv1.ObjectName{Class: access.Schema, Name: name}, Owner: owner,
		}}}})
		if err != nil {
			return "", err
		}
	}
	return tag, ex.tx.Created(tag, name, out)
}

func (ex *Executor) DropSchema(ctx context.Context, st *syntax.DropSchema, out result.Output) (string, error) {
	const tag = "DROP SCHEMA"
	if err := ex.tx.Writable(tag); err != nil {
		return "", err
	}
	if ex.tx.InBlock() { // deferred like other DROPs, because it destroys data
		for _, name := range st.Names {
			there, err := ex.catalog.Lookup(ctx, func(c *catalogcache.Snapshot) bool { return c.Schemas[name] != nil || name == syntax.PublicSchema })
			if err == nil && !there && !st.IfExists {
				err = resolve.ErrNoSchema(name)
			}
			if err != nil {
				return "", err
			}
		}
		return tag, ex.tx.Defer(txn.Deferred{DropSchema: st}, 64*len(st.Names))
	}
	names := slices.Clone(st.Names)
	if i := slices.Index(names, syntax.PublicSchema); i >= 0 {
		if err := ex.emptyPublic(ctx, st.Cascade, out); err != nil {
			return "", err
		}
		if names = slices.Delete(names, i, i+1); len(names) == 0 {
			return tag, nil
		}
	}
	before := ex.catalog.Snapshot()
	res, err := ex.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_DropSchema{DropSchema: &internalv1.DropSchema{
		Names: names, IfExists: st.IfExists, Cascade: st.Cascade,
	}}})
	if err != nil {
		return "", err
	}
	return tag, cmp.Or(ex.connectors.DropExternalObjects(ctx, before, out), result.SendNotices(res, out))
}

// emptyPublic drops all objects in the schema public, which itself always exists.
func (ex *Executor) emptyPublic(ctx context.Context, cascade bool, out result.Output) error {
	inside := ex.catalog.Snapshot().Public()
	if len(inside) == 0 {
		return nil
	}
	if !cascade {
		return fault.SQL(fault.Conflict, "2BP01", "cannot drop schema public because it contains %q; drop its objects first, or use CASCADE", inside[0]).WithReason(catalog.ReasonDependents)
	}
	before := ex.catalog.Snapshot()
	res, err := ex.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_DropObjects{DropObjects: &internalv1.DropObjects{Names: inside, IfExists: true, Cascade: true}}})
	if err == nil {
		err = ex.connectors.DropExternalObjects(ctx, before, out)
	}
	if err != nil || out == nil {
		return err
	}
	return out.Notice("00000", fmt.Sprintf("drop cascades to %d other objects; the schema public itself is kept", len(res.Dropped)))
}

func (ex *Executor) RenameSchema(ctx context.Context, st *syntax.RenameSchema, out result.Output) (string, error) {
	const tag = "ALTER SCHEMA"
	if err := ex.tx.BeginDDL(tag); err != nil {
		return "", err
	}
	if err := ex.tx.CommitAllBeforeDDL(ctx); err != nil {
		return "", err
	}
	_, err := ex.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_RenameObject{RenameObject: &internalv1.RenameObject{
		Name: st.Name, To: st.To, Kind: internalv1.ObjectKind_OBJECT_KIND_SCHEMA,
	}}})
	if err != nil {
		return "", err
	}
	return tag, ex.tx.EndDDL(tag, out)
}
