package ddl

import (
	"cmp"
	"context"
	"fmt"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// A primary key is named after its table by default, as in PostgreSQL. The catalog stores the name only if it differs from that default.

// keyNameOf returns the name to store for a new table's primary key. given is the declared name, if any.
func keyNameOf(c *catalogcache.Snapshot, table, given string) (string, error) {
	if c.ByName[table] != nil {
		return "", nil // CREATE reports the duplicate table
	}
	schema, name := c.Split(table)
	usual := syntax.KeyName(name)
	free := func(name string) bool { return !c.Taken(syntax.StoredName(schema, name)) }
	if given != "" && given != usual {
		if !free(given) {
			return "", fault.SQL(fault.Exists, "42P07", "relation %q already exists", given)
		}
		return given, nil
	}
	if free(usual) {
		return "", nil
	}
	if given != "" {
		return "", fault.SQL(fault.Exists, "42P07", "relation %q already exists", given)
	}
	for n := 1; ; n++ { // the default name can be taken by a renamed table
		if next := fmt.Sprint(usual, n); free(next) {
			return next, nil
		}
	}
}

// nameKey sets the name of a new table's primary key.
func (al *Alterer) nameKey(log *internalv1.StreamDef, given string) (err error) {
	if log.Stream.PrimaryKey[0] == syntax.RowColumn {
		return nil
	}
	log.KeyName, err = keyNameOf(al.catalog.Snapshot(), log.Stream.Name, given)
	return err
}

// keptKeyName returns the default name of a renamed table's primary key, which must be stored so that it does not change.
func (al *Alterer) keptKeyName(st *syntax.Rename) string {
	c := al.catalog.Snapshot()
	o := c.ByName[st.Name]
	if o == nil || o.Kind != syntax.ObjectTable || o.KeyName != "" || o.Hides(o.Key[0]) || c.ShortName(st.Name) == c.ShortName(st.To) {
		return ""
	}
	return o.OwnKeyName()
}

// RenameConstraint runs ALTER TABLE ... RENAME CONSTRAINT.
func (al *Alterer) RenameConstraint(ctx context.Context, st *syntax.RenameConstraint, out result.Output) (string, error) {
	const tag = "ALTER TABLE"
	if err := cmp.Or(al.tx.BeginDDL(tag), al.auth.CheckNotInternal(ctx, st.Table)); err != nil {
		return "", err
	}
	o, err := resolve.WithCatalog(ctx, al.catalog, func(c sql.Catalog) (*sql.Object, error) { return resolve.Table(c, st.Table) })
	switch {
	case fault.KindOf(err) == fault.NotFound && st.IfExists:
		return tag, out.Notice("00000", fmt.Sprintf("relation %q does not exist, skipping", st.Table))
	case err != nil:
		return "", err
	}
	if err := al.tx.CommitBeforeDDL(ctx); err != nil {
		return "", err
	}
	change := &internalv1.ChangeConstraints{Log: o.Stream.Id, Rename: st.Name, To: st.To}
	if c := al.catalog.Snapshot(); c.Keys[syntax.StoredName(o.Schema, st.Name)] == o.Name {
		change.Rename = ""
	}
	if err := al.changeKeys(ctx, change); err != nil {
		return "", err
	}
	return tag, al.tx.EndDDL(tag, out)
}

// changeKeys changes constraints of a table.
func (al *Alterer) changeKeys(ctx context.Context, c *internalv1.ChangeConstraints) error {
	_, err := al.tx.Propose(ctx, constraintsCommand(c))
	return err
}

// renameKey runs ALTER INDEX ... RENAME TO for a primary key. ok is false if the name is not that of a primary key.
func (al *Alterer) renameKey(ctx context.Context, st *syntax.Rename) (ok bool, err error) {
	c := al.catalog.Snapshot()
	table := c.ByName[c.Keys[st.Name]]
	if st.Kind != syntax.ObjectIndex || table == nil {
		return false, nil
	}
	return true, al.changeKeys(ctx, &internalv1.ChangeConstraints{Log: table.Stream.Id, To: c.ShortName(st.To)})
}
