package ddl

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// VacuumFull requests the compaction of the logs of tables, which removes deleted rows, earlier versions and dropped columns.
func (ex *Executor) VacuumFull(ctx context.Context, st *syntax.VacuumFull, out result.Output) (string, error) {
	if err := ex.catalog.Sync(ctx); err != nil {
		return "", err
	}
	c, names := ex.catalog.Snapshot(), st.Tables
	if len(names) == 0 {
		names = slices.DeleteFunc(slices.Sorted(maps.Keys(c.ByName)), func(name string) bool {
			o := c.ByName[name]
			return o.Kind != syntax.ObjectTable || c.Internal(o) || c.IsTemporary(o) || ex.auth.Owns(name) != nil
		})
	}
	for _, name := range names {
		if c.ByName[name] == nil {
			return "", fault.SQL(fault.NotFound, "42P01", "relation %q does not exist", name)
		}
		if err := ex.vacuum(ctx, c, c.ByName[name], out); err != nil {
			return "", err
		}
	}
	return "VACUUM", nil
}

func (ex *Executor) vacuum(ctx context.Context, c *catalogcache.Snapshot, o *sql.Object, out result.Output) error {
	obstacle := ""
	switch {
	case o.Kind != syntax.ObjectTable:
		obstacle = "only tables are compacted; use retention or TRUNCATE for a stream"
	case ex.auth.Owns(o.Name) != nil:
		obstacle = "only its owner can vacuum it"
	case ex.tx.Writable("VACUUM") != nil:
		obstacle = "the transaction is read-only"
	}
	if obstacle != "" {
		return out.Notice("01000", fmt.Sprintf("skipping %q: %s", o.Name, obstacle))
	}
	if _, err := ex.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_VacuumTable{VacuumTable: &internalv1.VacuumTable{Log: o.Stream.Id}}}); err != nil {
		return err
	}
	if o.Changelog != "" {
		if err := out.Notice("01000", fmt.Sprintf("the changelog %q keeps the deleted rows of %q; truncate it, or give it a retention", o.Changelog, o.Name)); err != nil {
			return err
		}
	}
	return out.Notice("00000", fmt.Sprintf("the log of %q is being compacted; its deleted rows stay readable for about 80 seconds, and longer if the table is large", o.Name))
}
