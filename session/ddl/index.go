package ddl

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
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
	if st.Unique {
		return al.createUniqueIndex(ctx, st, out)
	}
	o, err := resolve.WithCatalog(ctx, al.catalog, func(c sql.Catalog) (*sql.Object, error) { return define.IndexedObject(st, c) })
	if err != nil {
		return "", err
	}
	if err := al.tx.CommitBeforeDDL(ctx); err != nil {
		return "", err
	}
	st = withFreeName(al.catalog.Snapshot(), st)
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

// withFreeName numbers the generated name of an index if another relation has it.
func withFreeName(c *catalogcache.Snapshot, st *syntax.CreateIndex) *syntax.CreateIndex {
	named := *st
	for n := 1; st.Unnamed && !st.IfNotExists && (hasIndex(c, named.Name) || c.ByName[named.Name] != nil); n++ {
		named.Name = st.NameAfter(n)
	}
	return &named
}

// createUniqueIndex is CREATE UNIQUE INDEX.
func (al *Alterer) createUniqueIndex(ctx context.Context, st *syntax.CreateIndex, out result.Output) (string, error) {
	name, exists := st.Name, false
	_, err := al.changeDefinition(ctx, st.On, func() (*internalv1.StartJob, error) {
		c := al.catalog.Snapshot()
		if exists = st.IfNotExists && hasIndex(c, st.Name); exists {
			return nil, nil
		}
		named := withFreeName(c, st)
		name = named.Name
		return al.planUniqueIndex(c, named)
	})
	switch {
	case err != nil:
		return "", err
	case exists:
		return "CREATE INDEX", out.Notice("42P07", fmt.Sprintf("relation %q already exists, skipping", al.catalog.Snapshot().ShortName(name)))
	}
	return "CREATE INDEX", al.tx.Created("CREATE INDEX", name, out)
}

// planUniqueIndex returns the job that adds a unique index, and a hidden column for each of its expressions.
func (al *Alterer) planUniqueIndex(c *catalogcache.Snapshot, st *syntax.CreateIndex) (*internalv1.StartJob, error) {
	st, computed, err := define.IndexExpressions(st, c)
	if err != nil {
		return nil, err
	}
	p := &jobPlanner{catalog: c, relation: c.ByName[st.On], job: &internalv1.Job{Kind: internalv1.Job_KIND_CREATE_INDEX}}
	if p.relation != nil { // otherwise IndexedObject reports the error
		p.schema = p.relation.Stream.GetSchema()
	}
	if len(computed) > 0 {
		if c, err = al.addComputed(p, computed); err != nil {
			return nil, err
		}
	}
	if p.relation, err = define.IndexedObject(st, c); err != nil {
		return nil, err
	}
	keys, err := define.UniqueIndex(st, c.ShortName(st.Name), p.relation, c)
	if err != nil {
		return nil, err
	}
	added := &internalv1.ChangeConstraints{Log: p.relation.Stream.Id}
	added.AddUniques, _ = catalogcache.KeyDefs(keys, p.relation.Stream.Columns)
	p.addKeys(added)
	return p.start(), nil
}

// addComputed plans the steps that add and fill hidden columns, and returns the catalog after them.
func (al *Alterer) addComputed(p *jobPlanner, computed []*millracev1.Column) (*catalogcache.Snapshot, error) {
	// IndexExpressions reuses a column by its name. The column gets that name only after the backfill, so it is never reused incomplete.
	add, rename := &internalv1.AlterColumns{Name: p.relation.Name}, &internalv1.AlterColumns{Name: p.relation.Name}
	fill := &internalv1.JobStep{Name: stepFill, AwaitWriters: true, Changes: []*internalv1.Command{alterCommand(rename)}}
	for _, col := range computed {
		if err := checkEncodable(p.relation.Stream, col); err != nil {
			return nil, err
		}
		staged := proto.CloneOf(col)
		staged.Name = record.ComingName(col.Name)
		add.Changes = append(add.Changes, addColumn(staged))
		rename.Changes = append(rename.Changes, renameColumn(staged.Name, col.Name))
		fill.Backfills = append(fill.Backfills, &internalv1.Backfill{Column: staged.Name})
		p.undoColumns = append(p.undoColumns, dropColumn(staged.Name), dropColumn(col.Name))
	}
	p.job.ExcludesReaders = true
	p.addStep(&internalv1.JobStep{Name: stepAddColumns, Changes: []*internalv1.Command{alterCommand(add)}})
	p.addStep(fill)
	plan := &internalv1.JobPlan{Steps: p.steps}
	al.listUnaffected(p.catalog, plan)
	after, _, err := catalog.Rehearse(p.catalog.State, plan)
	if err != nil {
		return nil, err
	}
	return catalogcache.New(after, p.catalog, p.catalog.Time)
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
		drop := &internalv1.Command{Op: &internalv1.Command_DropIndex{DropIndex: &internalv1.DropIndex{Name: name, IfExists: st.IfExists}}}
		var res *internalv1.CommandResult
		var err error
		if table := uniqueIndexTable(al.catalog.Snapshot(), name); table == "" {
			res, err = al.tx.Propose(ctx, drop)
		} else {
			res, err = al.changeDefinition(ctx, table, func() (*internalv1.StartJob, error) { return planDropIndex(al.catalog.Snapshot(), table, drop) })
		}
		if err == nil {
			err = result.SendNotices(res, out)
		}
		if err != nil {
			return "", err
		}
	}
	return "DROP INDEX", nil
}

// uniqueIndexTable returns the name of the table that has a unique index, or "".
func uniqueIndexTable(c *catalogcache.Snapshot, index string) string {
	for _, v := range c.State.Views {
		at := slices.IndexFunc(v.Indexes, func(ix *internalv1.IndexDef) bool { return ix.Name == index })
		if at >= 0 && !catalogcache.Hidden(v) && slices.ContainsFunc(c.ByName[v.Name].Uniques, func(u sql.Unique) bool { return u.Index == v.Indexes[at].Id }) {
			return v.Name
		}
	}
	return ""
}

// planDropIndex returns the job that drops a unique index together with the hidden columns that only it uses.
func planDropIndex(c *catalogcache.Snapshot, table string, drop *internalv1.Command) (*internalv1.StartJob, error) {
	after, _, err := catalog.Try(c.State, drop)
	if err != nil {
		return nil, err
	}
	o, changes := c.ByName[table], []*internalv1.Command{drop}
	for _, def := range after.Streams {
		if o == nil || def.Stream.Id != o.Stream.GetId() {
			continue
		}
		if unused := slices.DeleteFunc(catalog.LeftoverColumns(def), record.IsComing); len(unused) > 0 {
			changes = append(changes, catalog.DropColumns(table, unused))
		}
	}
	return singleStep(internalv1.Job_KIND_DROP_INDEX, o, "drop index", changes...), nil
}
