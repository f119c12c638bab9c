package ddl

import (
	"context"
	"fmt"
	"strings"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/session/txn"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/define"
	"github.com/millrace/millrace/sql/syntax"
)

// A constraint is added in three steps. The existing rows are checked, and the constraint takes effect. When all writers that did not know of it
// have finished, the rows are checked again. If that check fails, the constraint is dropped.

// changeKeys changes constraints of a table.
func (al *Alterer) changeKeys(ctx context.Context, c *internalv1.ChangeConstraints) error {
	_, err := al.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_ChangeConstraints{ChangeConstraints: c}})
	return err
}

// dropKeys drops constraints. It must run before their columns change.
func (al *Alterer) dropKeys(ctx context.Context, st *syntax.AlterColumns, k *define.KeyChange) error {
	if len(k.Drop) == 0 {
		return nil
	}
	o, err := resolve.WithCatalog(ctx, al.catalog, func(c sql.Catalog) (*sql.Object, error) { return resolve.Table(c, st.Name) })
	if err != nil {
		return err
	}
	return al.changeKeys(ctx, &internalv1.ChangeConstraints{Log: o.Stream.Id, Drop: k.Drop, Cascade: k.Cascade})
}

// addKeys adds constraints, and runs VALIDATE CONSTRAINT.
func (al *Alterer) addKeys(ctx context.Context, st *syntax.AlterColumns, k *define.KeyChange) error {
	type added struct {
		o    *sql.Object
		keys *define.DeclaredKeys
	}
	if k.Declared != "" { // naming the existing primary key needs no check
		o, err := resolve.WithCatalog(ctx, al.catalog, func(c sql.Catalog) (*sql.Object, error) { return resolve.Table(c, st.Name) })
		if err == nil {
			err = al.changeKeys(ctx, &internalv1.ChangeConstraints{Log: o.Stream.Id, To: k.Declared})
		}
		if err != nil {
			return err
		}
	}
	if k.Adds() {
		a, err := resolve.Plan(ctx, al.names, func(c sql.Catalog) (added, error) {
			o, keys, err := k.Added(c)
			return added{o, keys}, err
		})
		if err == nil {
			err = al.addConstraints(ctx, a.o, a.keys)
		}
		if err != nil {
			return al.undoNotNull(ctx, st.Name, k.Promised(), err)
		}
	}
	if len(k.Validate) == 0 {
		return nil
	}
	// The constraint already applies to new rows, so no violating row can arrive during the check.
	o, err := resolve.WithCatalog(ctx, al.catalog, func(c sql.Catalog) (*sql.Object, error) { return resolve.Table(c, st.Name) })
	if err != nil {
		return err
	}
	for i := range o.References {
		for _, name := range k.Validate {
			if o.References[i].Name == name {
				if err := al.validateReference(ctx, o, &o.References[i]); err != nil {
					return err
				}
			}
		}
	}
	return al.changeKeys(ctx, &internalv1.ChangeConstraints{Log: o.Stream.Id, Validated: k.Validate})
}

// undoNotNull makes the columns of a primary key nullable again, after err has prevented adding the key.
func (al *Alterer) undoNotNull(ctx context.Context, table string, columns []string, err error) error {
	if len(columns) == 0 {
		return err
	}
	undo := &internalv1.AlterColumns{Name: table}
	for _, name := range columns {
		undo.Changes = append(undo.Changes, &internalv1.ColumnChange{Column: name, What: &internalv1.ColumnChange_SetNotNull{}})
	}
	if _, back := al.alter(ctx, undo); back != nil {
		return fault.Wrap(fault.KindOf(err), err, "the primary key was not added, but its columns remain NOT NULL")
	}
	return err
}

// addConstraints adds constraints that the table's rows satisfy.
func (al *Alterer) addConstraints(ctx context.Context, o *sql.Object, keys *define.DeclaredKeys) error {
	if err := al.temp.checkForeignKeys(o.Name, al.temp.onCommit[o.Name], keys); err != nil {
		return err
	}
	if err := al.validateKeys(ctx, o, keys); err != nil {
		return err
	}
	uniques, references := catalogcache.KeyDefs(keys, o.Stream.Columns)
	if err := al.changeKeys(ctx, &internalv1.ChangeConstraints{Log: o.Stream.Id, AddUniques: uniques, AddReferences: references}); err != nil {
		return err
	}
	al.cluster.AwaitWriters(ctx, al.catalog.Snapshot().State.Index)
	err := al.reader.CatchUp(ctx)
	if err == nil {
		err = al.validateKeys(ctx, o, keys)
	}
	if err == nil {
		return nil
	}
	var names []string
	for _, u := range uniques {
		names = append(names, u.Name)
	}
	for _, r := range references {
		names = append(names, r.Name)
	}
	if back := al.changeKeys(ctx, &internalv1.ChangeConstraints{Log: o.Stream.Id, Drop: names}); back != nil {
		return fault.Wrap(fault.KindOf(err), err, "the constraints %s were added, but some rows violate them; drop the constraints", strings.Join(names, ", "))
	}
	return err
}

// validateKeys returns an error if a row violates one of the constraints.
func (al *Alterer) validateKeys(ctx context.Context, o *sql.Object, keys *define.DeclaredKeys) error {
	for i := range keys.Uniques {
		if err := al.validateUnique(ctx, o, &keys.Uniques[i]); err != nil {
			return err
		}
	}
	for i := range keys.References {
		if r := &keys.References[i]; !r.Unchecked {
			if err := al.validateReference(ctx, o, r); err != nil {
				return err
			}
		}
	}
	return nil
}

func (al *Alterer) validateUnique(ctx context.Context, o *sql.Object, u *sql.Unique) error {
	names := identifiers(o, u.Columns)
	var conditions []string
	if !u.NullsEqual {
		conditions = append(conditions, strings.Join(names, " IS NOT NULL AND ")+" IS NOT NULL")
	}
	if u.Where != nil {
		conditions = append(conditions, "("+u.Where.Expression+")")
	}
	where := ""
	if len(conditions) > 0 {
		where = " WHERE " + strings.Join(conditions, " AND ")
	}
	list := strings.Join(names, ", ")
	row, err := al.firstRow(ctx, "SELECT "+list+" FROM "+resolve.Quote(o.Name)+where+" GROUP BY "+list+" HAVING count(*) > 1 LIMIT 1")
	if err != nil || row == nil {
		return err
	}
	message := fmt.Sprintf("could not create unique index %q", u.Name)
	key := rowText(o, u.Columns, row)
	return fault.SQL(fault.Exists, "23505", "%s: key %s is duplicated", message, key).WithReason("DUPLICATE_KEY").
		WithRule(fault.Rule{Table: o.Name, Constraint: u.Name, Message: message, Detail: "Key " + key + " is duplicated."})
}

func (al *Alterer) validateReference(ctx context.Context, o *sql.Object, r *sql.Reference) error {
	names := identifiers(o, r.Columns)
	var on []string
	for i, name := range names {
		names[i] = "c." + name
		on = append(on, "c."+name+" = p."+resolve.Quote(r.Keys[i]))
	}
	row, err := al.firstRow(ctx, "SELECT "+strings.Join(names, ", ")+" FROM "+resolve.Quote(o.Name)+" AS c LEFT JOIN "+resolve.Quote(r.To)+" AS p ON "+strings.Join(on, " AND ")+
		" WHERE "+strings.Join(names, " IS NOT NULL AND ")+" IS NOT NULL AND p."+resolve.Quote(r.Keys[0])+" IS NULL LIMIT 1")
	if err != nil || row == nil {
		return err
	}
	return txn.NoParent(al.catalog.Snapshot(), o.Name, r.Name, rowText(o, r.Columns, row), r.To)
}

// rowText formats the values of some columns as PostgreSQL does: (a, b)=(1, x).
func rowText(o *sql.Object, columns []int, row *record.Delta) string {
	names := &sql.Object{}
	at := make([]int, len(columns))
	for i, c := range columns {
		names.Columns, at[i] = append(names.Columns, o.Columns[c]), i
	}
	return txn.KeyText(names, row, 0, at)
}

func identifiers(o *sql.Object, columns []int) []string {
	out := make([]string, len(columns))
	for i, c := range columns {
		out[i] = resolve.Quote(o.Columns[c].Name)
	}
	return out
}

// firstRow returns the first row of a query that runs with the node's privileges, or nil if there is none.
func (al *Alterer) firstRow(ctx context.Context, query string) (row *record.Delta, err error) {
	err = al.node.QueryAsNode(ctx, al.reader.Seen, query, result.Rows(func(d *record.Delta) {
		if row == nil && d.N > 0 {
			row = d.Gathered([]int32{0})
		}
	}))
	return row, err
}

// createUniqueIndex is CREATE UNIQUE INDEX.
func (al *Alterer) createUniqueIndex(ctx context.Context, st *syntax.CreateIndex, o *sql.Object) error {
	keys, err := resolve.WithCatalog(ctx, al.catalog, func(c sql.Catalog) (*define.DeclaredKeys, error) {
		return define.UniqueIndex(st, al.catalog.Snapshot().ShortName(st.Name), o, c)
	})
	if err != nil {
		return err
	}
	return al.addConstraints(ctx, o, keys)
}
