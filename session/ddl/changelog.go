package ddl

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/define"
	"github.com/millrace/millrace/sql/syntax"
)

// createReader runs create, which plans and creates a view, and first creates the changelogs that the view reads. If the view cannot be created, it
// drops them again, because they would grow without a reader.
func (ex *Executor) createReader(ctx context.Context, text string, out result.Output, create func(context.Context) error) error {
	var created, notices []string
	err := ex.retryWhileReplaced(ctx, text, func(ctx context.Context) error {
		for {
			err := create(ctx)
			var missing *bind.NoChangelogError
			if !errors.As(err, &missing) {
				return err
			}
			name, err := ex.createChangelog(ctx, missing.Of)
			if err != nil {
				return err
			}
			if name != "" {
				created = append(created, name)
				notices = append(notices, fmt.Sprintf("the changes of %q are recorded in the new stream %q from now on; to bound it, run ALTER STREAM ... SET (retention = ...)", missing.Of.Name, name))
			}
		}
	})
	if err != nil && len(created) > 0 {
		// This fails if another session has begun to read one of them, which must then stay.
		_, _ = ex.tx.Propose(context.WithoutCancel(ctx), &internalv1.Command{Op: &internalv1.Command_DropObjects{DropObjects: &internalv1.DropObjects{
			Names: created, Kind: internalv1.ObjectKind_OBJECT_KIND_STREAM, IfExists: true,
		}}})
	}
	for i := 0; err == nil && i < len(notices); i++ {
		err = out.Notice("00000", notices[i])
	}
	return err
}

// createChangelog creates the stream for a relation's changes and returns its name, or "" if another session was faster.
func (ex *Executor) createChangelog(ctx context.Context, of *sql.Object) (string, error) {
	c := ex.catalog.Snapshot()
	def := c.Views[ids.StreamID(of.ID)]
	if def == nil || c.Internal(of) {
		return "", fault.SQL(fault.Invalid, "42809", "the changes of %q cannot be recorded, because it is temporary, internal or has been dropped", c.ShortName(of.Name))
	}
	const suffix, digits = "_changelog", 4
	bare := of.Bare()
	base := syntax.StoredName(of.Schema, strings.ToValidUTF8(bare[:min(len(bare), catalog.MaxName-len(suffix)-digits)], "")+suffix)
	name := base
	for n := 1; c.Taken(name); n++ {
		name = base + strconv.Itoa(n)
	}
	// The stream outlives its first reader, which may be a temporary view of a role that can create nothing permanent.
	if ex.auth.Owns(of.Name) != nil && c.Policy.MayCreate(ex.auth.Current(), name) != nil {
		return "", fault.New(fault.Denied, "permission denied to start recording the changes of %q; its owner, or a role with CREATE on its schema, must create the first view with CHANGELOG FROM", of.Name)
	}
	stream, err := define.ChangelogStream(name, c.Objects[ids.StreamID(of.ID)], def.Columns)
	if err == nil {
		err = ex.tx.CommitBeforeDDL(ctx)
	}
	if err != nil {
		return "", err
	}
	res, err := ex.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_CreateStream{CreateStream: &internalv1.CreateStream{
		Def: &internalv1.StreamDef{Stream: stream, ChangelogOf: of.ID, Connector: &internalv1.Connector{Type: catalog.ChangelogConnector, NativePositions: true}},
	}}})
	if err != nil || res.Notice != "" {
		return "", err
	}
	return name, nil
}
