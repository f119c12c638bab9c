package ddl

import (
	"context"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/session/txn"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

func (ex *Executor) Drop(ctx context.Context, st *syntax.Drop, out result.Output) (string, error) {
	kind, tag := internalv1.ObjectKind_OBJECT_KIND_STREAM, "DROP STREAM"
	switch st.Kind {
	case syntax.ObjectView:
		kind, tag = internalv1.ObjectKind_OBJECT_KIND_VIEW, "DROP MATERIALIZED VIEW"
	case syntax.ObjectPlainView:
		kind, tag = internalv1.ObjectKind_OBJECT_KIND_PLAIN_VIEW, "DROP VIEW"
	case syntax.ObjectTable:
		kind, tag = internalv1.ObjectKind_OBJECT_KIND_TABLE, "DROP TABLE"
		if slices.ContainsFunc(st.Names, ex.isStream) { // CREATE TABLE can create streams, and tools list streams as tables
			kind = internalv1.ObjectKind_OBJECT_KIND_UNSPECIFIED
		}
	case syntax.ObjectIndex:
		kind, tag = internalv1.ObjectKind_OBJECT_KIND_UNSPECIFIED, "DROP INDEX"
	case syntax.ObjectAlert:
		kind, tag = internalv1.ObjectKind_OBJECT_KIND_ALERT, "DROP ALERT"
	case syntax.ObjectReceiver:
		tag = "DROP RECEIVER"
	case syntax.ObjectSilence:
		tag = "DROP SILENCE"
	case syntax.ObjectQueue:
		kind, tag = internalv1.ObjectKind_OBJECT_KIND_QUEUE, "DROP QUEUE"
	case syntax.ObjectSink:
		kind, tag = internalv1.ObjectKind_OBJECT_KIND_SINK, "DROP SINK"
	case syntax.ObjectConnection:
		tag = "DROP CONNECTION"
	case syntax.ObjectSecret:
		tag = "DROP SECRET"
	case syntax.ObjectSequence:
		tag = "DROP SEQUENCE"
	case syntax.ObjectType:
		tag = "DROP TYPE"
	case syntax.ObjectDomain:
		tag = "DROP DOMAIN"
	case syntax.ObjectDashboard:
		tag = "DROP DASHBOARD"
	case syntax.ObjectToken:
		return ex.roles.DropTokens(ctx, st, out)
	}
	if err := ex.tx.Writable(tag); err != nil {
		return "", err
	}
	if ex.tx.InBlock() {
		return tag, ex.deferDrop(ctx, st, out)
	}
	switch st.Kind {
	case syntax.ObjectIndex:
		return ex.alter.dropIndex(ctx, st, out)
	case syntax.ObjectReceiver:
		return tag, ex.dropReceivers(ctx, st)
	case syntax.ObjectSilence:
		return tag, ex.dropSilences(ctx, st)
	case syntax.ObjectConnection, syntax.ObjectSecret:
		return tag, ex.connectors.DropConnections(ctx, st)
	case syntax.ObjectDashboard:
		return tag, ex.dropDashboards(ctx, st, out)
	case syntax.ObjectSequence:
		return tag, ex.dropSequences(ctx, st, out)
	case syntax.ObjectType, syntax.ObjectDomain:
		return tag, ex.dropTypes(ctx, st, out)
	}
	if err := ex.auth.CheckNotInternal(ctx, st.Names...); err != nil {
		return "", err
	}
	if st.Kind == syntax.ObjectTable && kind != internalv1.ObjectKind_OBJECT_KIND_TABLE {
		if err := ex.tablesOrStreams(st.Names); err != nil {
			return "", err
		}
	}
	before := ex.catalog.Snapshot()
	res, err := ex.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_DropObjects{DropObjects: &internalv1.DropObjects{
		Names: st.Names, Kind: kind, IfExists: st.IfExists, Cascade: st.Cascade,
	}}})
	if err == nil {
		err = result.SendNotices(res, out)
	}
	if err != nil {
		return "", err
	}
	ex.temp.forget(st.Names)
	for _, name := range st.Names {
		if o := before.ByName[name]; o != nil {
			for _, text := range inputWarnings(before, ex.catalog.Snapshot(), o.ID) {
				if err := out.Notice("01000", text); err != nil {
					return "", err
				}
			}
		}
	}
	return tag, ex.connectors.DropExternalObjects(ctx, before, out)
}

func (ex *Executor) isStream(name string) bool {
	o, ok := ex.catalog.Snapshot().Lookup(name)
	return ok && o.Kind == syntax.ObjectStream
}

// tablesOrStreams rejects the kinds of objects that DROP TABLE does not drop.
func (ex *Executor) tablesOrStreams(names []string) error {
	for _, name := range names {
		if err := resolve.Exists(ex.catalog.Snapshot(), syntax.ObjectTable, name); err != nil && fault.KindOf(err) != fault.NotFound {
			return err
		}
	}
	return nil
}

// deferDrop postpones a DROP until COMMIT. The objects must exist now; dependencies are checked at COMMIT.
func (ex *Executor) deferDrop(ctx context.Context, st *syntax.Drop, out result.Output) error {
	size := 0
	for _, name := range st.Names {
		_, err := resolve.WithCatalog(ctx, ex.catalog, func(c sql.Catalog) (struct{}, error) { return struct{}{}, resolve.Exists(c, st.Kind, name) })
		switch {
		case err == nil:
			size += 64 + len(name)
		case fault.KindOf(err) != fault.NotFound || !st.IfExists:
			return err
		default:
			if err := out.Notice("00000", err.Error()+", skipping"); err != nil {
				return err
			}
		}
	}
	if size == 0 {
		return nil // none of the objects exists
	}
	return ex.tx.Defer(txn.Deferred{Drop: st}, size)
}
