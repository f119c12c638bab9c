package ddl

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// AlterPartitions widens a stream, table or materialized view. It returns when the new width is in effect.
func (ex *Executor) AlterPartitions(ctx context.Context, st *syntax.AlterPartitions, out result.Output) (string, error) {
	tag := "ALTER " + strings.ToUpper(string(cmp.Or(st.Kind, syntax.ObjectTable)))
	if err := ex.tx.BeginDDL(tag); err != nil {
		return "", err
	}
	if err := ex.catalog.Sync(ctx); err != nil { // the cluster may have grown through another node
		return "", err
	}
	c := ex.catalog.Snapshot()
	o, kind := c.ByName[st.Name], cmp.Or(st.Kind, syntax.ObjectTable)
	if st.Kind == "" && o != nil && (o.Kind == syntax.ObjectStream || o.Kind == syntax.ObjectView) {
		kind = o.Kind
	}
	if err := resolve.Exists(c, kind, st.Name); st.IfExists && fault.KindOf(err) == fault.NotFound {
		return tag, out.Notice("42P01", err.Error()+", skipping")
	} else if err != nil {
		return "", err
	}
	if err := cmp.Or(ex.auth.CheckNotInternal(ctx, st.Name), checkWidening(c, o, st.Partitions)); err != nil {
		return "", err
	}
	if st.Partitions == c.Width(o) {
		return tag, out.Notice("00000", fmt.Sprintf("%s %q already has %d partitions", o.Kind, o.Name, st.Partitions))
	}
	if err := ex.tx.CommitBeforeDDL(ctx); err != nil {
		return "", err
	}
	if ex.dry {
		return tag, nil
	}
	widen := ex.widenView
	switch o.Kind {
	case syntax.ObjectStream:
		widen = ex.widenStream
	case syntax.ObjectTable:
		widen = ex.widenTable
	}
	if err := widen(ctx, o, st.Partitions, out); err != nil {
		return "", err
	}
	return tag, ex.tx.EndDDL(tag, out)
}

// checkWidening rejects a width that an object cannot be changed to.
func checkWidening(c *catalogcache.Snapshot, o *sql.Object, width int) error {
	switch have := c.Width(o); {
	case width < have:
		return fault.SQL(fault.Invalid, syntax.StateParameter, "%s %q has %d partitions, and the number can only be increased", o.Kind, o.Name, have).
			WithReason(catalog.ReasonFewerPartitions)
	case o.Kind == syntax.ObjectStream:
		return nil
	case width%have != 0:
		return fault.SQL(fault.Invalid, syntax.StateParameter, "%s %q has %d partitions, and %d is not a multiple of that; use a multiple such as %d",
			o.Kind, o.Name, have, width, 2*have)
	}
	return catalog.CheckWidth(c.State, o.Name, width)
}
