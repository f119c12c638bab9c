package ddl

import (
	"context"
	"strconv"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/define"
	"github.com/millrace/millrace/sql/syntax"
)

// Receivers and silences are not relations. They have their own namespaces and no plans.

func (ex *Executor) CreateReceiver(ctx context.Context, st *syntax.CreateReceiver, out result.Output) (string, error) {
	const what = "CREATE RECEIVER"
	if err := ex.tx.BeginDDL(what); err != nil {
		return "", err
	}
	if err := ex.tx.CommitBeforeDDL(ctx); err != nil {
		return "", err
	}
	// The statement's text is not stored, because it contains secrets.
	res, err := ex.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_CreateReceiver{CreateReceiver: &internalv1.CreateReceiver{
		Def:         &internalv1.ReceiverDef{Name: st.Name, Type: st.Type, Urls: st.URLs, Options: st.Options},
		IfNotExists: st.IfNotExists, Replace: st.Replace,
	}}})
	if err != nil {
		return "", err
	}
	if res.Notice != "" {
		return what, out.Notice("42710", res.Notice)
	}
	return what, ex.tx.EndDDL(what, out)
}

func (ex *Executor) Silence(ctx context.Context, st *syntax.Silence, out result.Output) (string, error) {
	const what = "SILENCE"
	if err := ex.tx.BeginDDL(what); err != nil {
		return "", err
	}
	_, err := resolve.WithCatalog(ctx, ex.catalog, func(c sql.Catalog) (struct{}, error) {
		o, ok := c.Lookup(st.Alert)
		if !ok || o.Kind != syntax.ObjectAlert {
			return struct{}{}, resolve.Exists(c, syntax.ObjectAlert, st.Alert)
		}
		_, err := define.CheckSilence(st, o.Columns)
		return struct{}{}, err
	})
	if err != nil {
		return "", err
	}
	if err := ex.tx.CommitBeforeDDL(ctx); err != nil {
		return "", err
	}
	_, err = ex.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_CreateSilence{CreateSilence: &internalv1.CreateSilence{
		Def: &internalv1.SilenceDef{Alert: st.Alert, Condition: st.Condition, Comment: st.Comment}, ForUs: st.For,
	}}})
	if err != nil {
		return "", err
	}
	return what, ex.tx.EndDDL(what, out)
}

func (ex *Executor) dropReceivers(ctx context.Context, st *syntax.Drop) error {
	if err := ex.names.AllExist(ctx, st); err != nil {
		return err
	}
	for _, name := range st.Names {
		_, err := ex.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_DropReceiver{DropReceiver: &internalv1.DropReceiver{
			Name: name, IfExists: st.IfExists, Cascade: st.Cascade,
		}}})
		if err != nil {
			return err
		}
	}
	return nil
}

func (ex *Executor) dropSilences(ctx context.Context, st *syntax.Drop) error {
	if err := ex.names.AllExist(ctx, st); err != nil {
		return err
	}
	for _, name := range st.Names {
		id, err := strconv.ParseUint(name, 10, 64)
		if err != nil {
			return fault.Wrap(fault.Invalid, err, "silence %q", name)
		}
		_, err = ex.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_DropSilence{DropSilence: &internalv1.DropSilence{Id: id, IfExists: st.IfExists}}})
		if err != nil {
			return err
		}
	}
	return nil
}
