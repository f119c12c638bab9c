package ddl

import (
	"cmp"
	"context"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql/syntax"
)

// Rename runs ALTER ... RENAME TO, which takes effect immediately, like CREATE.
func (ex *Executor) Rename(ctx context.Context, st *syntax.Rename, out result.Output) (string, error) {
	kind, tag := internalv1.ObjectKind_OBJECT_KIND_UNSPECIFIED, "ALTER TABLE"
	switch st.Kind {
	case syntax.ObjectStream:
		kind, tag = internalv1.ObjectKind_OBJECT_KIND_STREAM, "ALTER STREAM"
	case syntax.ObjectView:
		kind, tag = internalv1.ObjectKind_OBJECT_KIND_VIEW, "ALTER MATERIALIZED VIEW"
	case syntax.ObjectPlainView:
		kind, tag = internalv1.ObjectKind_OBJECT_KIND_PLAIN_VIEW, "ALTER VIEW"
	case syntax.ObjectAlert:
		kind, tag = internalv1.ObjectKind_OBJECT_KIND_ALERT, "ALTER ALERT"
	case syntax.ObjectQueue:
		kind, tag = internalv1.ObjectKind_OBJECT_KIND_QUEUE, "ALTER QUEUE"
	case syntax.ObjectSink:
		kind, tag = internalv1.ObjectKind_OBJECT_KIND_SINK, "ALTER SINK"
	case syntax.ObjectSequence:
		kind, tag = internalv1.ObjectKind_OBJECT_KIND_SEQUENCE, "ALTER SEQUENCE"
	case syntax.ObjectType:
		kind, tag = internalv1.ObjectKind_OBJECT_KIND_TYPE, "ALTER TYPE"
	case syntax.ObjectFunction:
		kind, tag = internalv1.ObjectKind_OBJECT_KIND_FUNCTION, "ALTER FUNCTION"
	case syntax.ObjectIndex:
		kind, tag = internalv1.ObjectKind_OBJECT_KIND_INDEX, "ALTER INDEX"
	}
	if err := cmp.Or(ex.tx.BeginDDL(tag), ex.auth.CheckNotInternal(ctx, st.Name)); err != nil {
		return "", err
	}
	if c := ex.catalog.Snapshot(); st.Schema != "" && st.Schema != syntax.PublicSchema && c.Schemas[st.Schema] == nil {
		return "", resolve.ErrNoSchema(st.Schema)
	}
	if st.Schema != "" && ex.auth.IsTemporary(st.Name) {
		return "", fault.SQL(fault.Unsupported, "0A000", "cannot move objects into or out of temporary schemas")
	}
	takeover, err := ex.takeoverBy(st)
	if err != nil {
		return "", err
	}
	if err := ex.tx.CommitAllBeforeDDL(ctx); err != nil {
		return "", err
	}
	if ok, err := ex.alter.renameKey(ctx, st); ok {
		return tag, cmp.Or(err, ex.tx.EndDDL(tag, out))
	}
	res, err := ex.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_RenameObject{RenameObject: &internalv1.RenameObject{
		Name: st.Name, To: st.To, Kind: kind, IfExists: st.IfExists, KeyName: ex.alter.keptKeyName(st),
	}}})
	if err != nil {
		return "", err
	}
	if res.Notice != "" {
		return tag, out.Notice("42P01", res.Notice)
	}
	ex.temp.rename(st.Name, st.To)
	if takeover != "" {
		if err := out.Notice("01000", takeover); err != nil {
			return "", err
		}
	}
	return tag, ex.tx.EndDDL(tag, out)
}

// takeoverBy is authz.Principal.MayTakeOver for the new name of a queue.
func (ex *Executor) takeoverBy(st *syntax.Rename) (warning string, err error) {
	c := ex.catalog.Snapshot()
	q := c.Queue(st.Name)
	if q == nil {
		return "", nil
	}
	return ex.auth.MayTakeOver(c, &internalv1.QueueDef{Name: st.To, Stream: q.Stream, DeadLetters: q.DeadLetters})
}
