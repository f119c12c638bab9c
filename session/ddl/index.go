package ddl

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/define"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

func (al *Alterer) CreateIndex(ctx context.Context, st *syntax.CreateIndex, out result.Output) (string, error) {
	if err := cmp.Or(al.tx.BeginDDL("CREATE INDEX"), al.auth.CheckNotInternal(ctx, st.On)); err != nil {
		return "", err
	}
	if st.Lacks != nil {
		return al.noIndex(st, out)
	}
	if st.IfNotExists && hasIndex(al.catalog.Snapshot(), st.Name) {
		return "CREATE INDEX", out.Notice("42P07", fmt.Sprintf("relation %q already exists, skipping", al.catalog.Snapshot().ShortName(st.Name)))
	}
	st, made, err := al.computeIndexed(ctx, st)
	if err != nil {
		return "", err
	}
	tag, err := al.indexColumns(ctx, st, out)
	if err != nil {
		return "", cmp.Or(al.dropHelperColumns(ctx, st.On, made), err)
	}
	return tag, nil
}

// computeIndexed adds a hidden column for each expression of a unique index. It returns the columns, and a statement that indexes them.
func (al *Alterer) computeIndexed(ctx context.Context, st *syntax.CreateIndex) (*syntax.CreateIndex, []*millracev1.Column, error) {
	if len(st.Exprs) == 0 {
		return st, nil, nil
	}
	var made []*millracev1.Column
	named, err := resolve.WithCatalog(ctx, al.catalog, func(c sql.Catalog) (named *syntax.CreateIndex, err error) {
		named, made, err = define.IndexExpressions(st, c)
		return named, err
	})
	if err == nil && len(made) > 0 {
		err = al.tx.CommitBeforeDDL(ctx)
	}
	if err != nil || len(made) == 0 {
		return named, nil, err
	}
	// The planner matches an expression to a column by its name. The column gets that name only after the backfill, so no query reads it incomplete.
	first, names := make([]*millracev1.Column, len(made)), &internalv1.AlterColumns{Name: st.On}
	for i, c := range made {
		first[i] = proto.CloneOf(c)
		first[i].Name = record.ComingName(c.Name)
		names.Changes = append(names.Changes, &internalv1.ColumnChange{Column: first[i].Name, What: &internalv1.ColumnChange_Rename{Rename: c.Name}})
	}
	if err = al.addComputed(ctx, st.On, first); err == nil {
		_, err = al.alter(ctx, names)
	}
	if err != nil {
		return nil, nil, cmp.Or(al.dropHelperColumns(ctx, st.On, first), err)
	}
	return named, made, nil
}

// indexColumns creates an index on columns.
func (al *Alterer) indexColumns(ctx context.Context, st *syntax.CreateIndex, out result.Output) (string, error) {
	o, err := resolve.WithCatalog(ctx, al.catalog, func(c sql.Catalog) (*sql.Object, error) { return define.IndexedObject(st, c) })
	if err != nil {
		return "", err
	}
	if err := al.tx.CommitBeforeDDL(ctx); err != nil {
		return "", err
	}
	if c := al.catalog.Snapshot(); st.Unnamed && !st.IfNotExists {
		named := *st
		for n := 1; hasIndex(c, named.Name) || c.ByName[named.Name] != nil; n++ {
			named.Name = st.NameAfter(n)
		}
		st = &named
	}
	if st.Unique && !(st.IfNotExists && hasIndex(al.catalog.Snapshot(), st.Name)) {
		if err := al.createUniqueIndex(ctx, st, o); err != nil {
			return "", err
		}
		return "CREATE INDEX", al.tx.Created("CREATE INDEX", st.Name, out)
	}
	res, err := al.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_CreateIndex{CreateIndex: &internalv1.CreateIndex{
		On: st.On, Object: o.ID, Def: &internalv1.IndexDef{Name: st.Name, Columns: st.Columns, Order: st.Order}, IfNotExists: st.IfNotExists,
	}}})
	if err != nil {
		return "", err
	}
	if res.Notice != "" {
		return "CREATE INDEX", out.Notice("42P07", res.Notice)
	}
	return "CREATE INDEX", al.tx.Created("CREATE INDEX", st.Name, out)
}

// noIndex answers an unsupported CREATE INDEX with a warning, so that migrations and dumps succeed. A client that receives no warnings gets an
// error.
func (al *Alterer) noIndex(st *syntax.CreateIndex, out result.Output) (string, error) {
	if !al.tx.Interactive {
		return "", st.Lacks
	}
	if al.catalog.Snapshot().ByName[st.On] == nil {
		return "", fault.SQL(fault.NotFound, "42P01", "relation %q does not exist", st.On)
	}
	return "CREATE INDEX", out.Notice("01000", fmt.Sprintf("the index was not created, and queries run without it: %v", st.Lacks))
}

// hasIndex reports whether an index has the name.
func hasIndex(c *catalogcache.Snapshot, name string) bool {
	return slices.ContainsFunc(c.State.Views, func(v *internalv1.ViewDef) bool {
		return !catalogcache.Hidden(v) && slices.ContainsFunc(v.Indexes, func(ix *internalv1.IndexDef) bool { return ix.Name == name })
	})
}

func (al *Alterer) dropIndex(ctx context.Context, st *syntax.Drop, out result.Output) (string, error) {
	for _, name := range st.Names { // drop all of them or none
		_, err := resolve.WithCatalog(ctx, al.catalog, func(c sql.Catalog) (struct{}, error) { return struct{}{}, resolve.Exists(c, st.Kind, name) })
		if err != nil && !st.IfExists {
			return "", err
		}
	}
	for _, name := range st.Names {
		table := indexedTable(al.catalog.Snapshot(), name)
		res, err := al.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_DropIndex{DropIndex: &internalv1.DropIndex{Name: name, IfExists: st.IfExists}}})
		if err == nil {
			err = result.SendNotices(res, out)
		}
		if err == nil && table != "" {
			err = al.dropUnindexed(ctx, table)
		}
		if err != nil {
			return "", err
		}
	}
	return "DROP INDEX", nil
}

// indexedTable returns the name of the table or view that an index belongs to, or "" if the index does not exist.
func indexedTable(c *catalogcache.Snapshot, index string) string {
	for _, v := range c.State.Views {
		if !catalogcache.Hidden(v) && slices.ContainsFunc(v.Indexes, func(ix *internalv1.IndexDef) bool { return ix.Name == index }) {
			return v.Name
		}
	}
	return ""
}

// dropUnindexed drops the hidden columns that no index uses any more.
func (al *Alterer) dropUnindexed(ctx context.Context, table string) error {
	o, ok := al.catalog.Snapshot().Lookup(table)
	if !ok || o.Kind != syntax.ObjectTable {
		return nil
	}
	var unused []*millracev1.Column
	for i, c := range o.Stream.Columns {
		if record.IsComputed(c.Name) && !record.IsComing(c.Name) && !slices.ContainsFunc(o.Indexes, func(ix tree.Index) bool { return slices.Contains(ix.Columns, i) }) {
			unused = append(unused, c)
		}
	}
	return al.dropHelperColumns(ctx, table, unused)
}
