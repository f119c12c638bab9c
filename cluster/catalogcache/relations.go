package catalogcache

import (
	"cmp"
	"slices"
	"strings"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/cluster/pgcatalog"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/deparse"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// describeKeys tells a table's UNIQUE constraints and foreign keys as clients of PostgreSQL's protocol see them.
func (c *Snapshot) describeKeys(r *pgcatalog.Relation, o *sql.Object) {
	if key, name := o.PrimaryKey(); o.Kind == syntax.ObjectTable {
		if r.Key, r.KeyName = key, name; slices.ContainsFunc(o.Uniques, func(u sql.Unique) bool { return u.Primary }) {
			r.Key = nil // it is among the others
		}
	}
	for _, u := range o.Uniques {
		if at := slices.IndexFunc(r.Indexes, func(ix pgcatalog.Index) bool { return ix.ID == u.Index }); at >= 0 {
			r.Indexes[at].Unique, r.Indexes[at].NullsEqual, r.Indexes[at].Primary = true, u.NullsEqual, u.Primary
			r.Indexes[at].Where = u.Where.GetExpression()
		}
		if !u.Bare {
			r.Uniques = append(r.Uniques, pgcatalog.Unique{ID: u.ID, Name: u.Name, Columns: u.Columns, NullsEqual: u.NullsEqual, Index: u.Index, Primary: u.Primary,
				Unchecked: catalog.Unvalidated(c.State, o.Stream.Id, u.Name)})
		}
	}
	for _, f := range o.References {
		to, err := c.CurrentTable(f.Table)
		if err != nil {
			continue
		}
		r.References = append(r.References, pgcatalog.Reference{ID: f.ID, Name: f.Name, Columns: f.Columns, To: f.Table, Keys: to.Columns.Positions(f.Keys),
			OnDelete: f.OnDelete, OnUpdate: f.OnUpdate, Deferrable: f.Deferrable, Deferred: f.Deferred, Unchecked: f.Unchecked || catalog.Unvalidated(c.State, o.Stream.Id, f.Name)})
	}
}

// Describe is the catalog as clients of PostgreSQL's protocol see it: the temporary tables of a session, by their schema, or, with nil, all else.
func (c *Snapshot) Describe(of *pgcatalog.Schema) []pgcatalog.Relation {
	var out []pgcatalog.Relation
	schemas := map[string]*pgcatalog.Schema{}
	for _, s := range c.State.Schemas {
		schemas[s.Name] = &pgcatalog.Schema{ID: s.Id, Name: s.Name}
	}
	if of != nil {
		schemas[of.Name] = of
	}
	add := func(r pgcatalog.Relation) {
		schema, name := c.Split(r.Name)
		r.Schema, r.Name, r.Policies = schemas[schema], name, c.policies[r.Name]
		for i, ix := range r.Indexes {
			_, r.Indexes[i].Name = c.Split(ix.Name)
		}
		if strings.HasPrefix(schema, TemporaryPrefix) == (of != nil) && (of == nil || schema == of.Name) {
			out = append(out, r)
		}
	}
	reads := c.relationsOf()
	for _, s := range c.State.Streams {
		if len(s.Stream.PrimaryKey) > 0 {
			continue // a table's log: its rows stand for it below
		}
		if IsLane(s) {
			continue
		}
		r := pgcatalog.Relation{ID: s.Stream.Id, Name: s.Stream.Name, Columns: c.ByName[s.Stream.Name].ReportedColumns(), Comments: s.Comments, System: s.Internal}
		r.NotNull, r.Defaults = declared(s.Stream.Columns)
		add(r)
	}
	for _, v := range c.State.Views {
		if Hidden(v) {
			continue
		}
		// ALTER gives a table other rows, and they another id; its log stays.
		r := pgcatalog.Relation{ID: cmp.Or(v.Table, v.Id), Name: v.Name, View: v.Table == 0, Columns: c.ByName[v.Name].ReportedColumns(), Key: c.ByName[v.Name].Key, Comments: v.Comments}
		if r.View {
			r.Definition, r.System, r.Reads = c.queryOf(v.Name, v.Sql), v.Alert.GetBuiltIn(), reads(depgraph.InputsOf(v))
		} else {
			log := c.Streams[ids.StreamID(v.Table)]
			r.System, r.Comments, r.ConstraintComments = log.Internal && log.Temporary == nil, log.Comments, log.ConstraintComments
			r.NotNull, r.Defaults = declared(v.Columns)
			var types []string
			for _, col := range v.Columns {
				r.Generated, types = append(r.Generated, col.Generated), append(types, col.UserType)
			}
			r.Domains = c.domainsOf(types)
			r.Numbered = c.numbered(v.Columns, c.Streams[ids.StreamID(c.ByName[v.Name].Stream.Id)])
			for _, check := range c.ByName[v.Name].Stream.Checks {
				r.Checks = append(r.Checks, pgcatalog.Check{Name: check.Name, Condition: pgcatalog.CheckText(check.Expression, SchemaOf(v.Columns)), Columns: c.ByName[v.Name].Columns.Positions(check.Columns),
					Unchecked: catalog.Unvalidated(c.State, v.Table, check.Name)})
			}
		}
		for _, ix := range c.ByName[v.Name].Indexes {
			r.Indexes = append(r.Indexes, pgcatalog.Index{ID: ix.ID, Name: ix.Name, Columns: ix.Columns, Order: ix.Order})
		}
		c.describeKeys(&r, c.ByName[v.Name])
		add(r)
	}
	for _, v := range c.State.PlainViews {
		if v.Policy != nil {
			continue
		}
		add(pgcatalog.Relation{ID: v.Id, Name: v.Name, View: true, Plain: true, Options: parser.ViewOptionsOf(v.Sql).List(), Columns: reportedColumns(v), Definition: c.queryOf(v.Name, v.Sql), Reads: reads(depgraph.InputsOf(v)), Comments: v.Comments})
	}
	return out
}

// relationsOf returns what tells the relations, by the ids that Describe gives them, that objects of a view's dependencies belong to.
func (c *Snapshot) relationsOf() func(objects []uint64) []uint64 {
	tables := map[uint64]uint64{} // by the id of their rows, which have another one after each ALTER
	for _, v := range c.State.Views {
		if v.Table != 0 {
			tables[v.Id] = v.Table
		}
	}
	return func(objects []uint64) []uint64 {
		var out []uint64
		for _, id := range objects {
			if id = cmp.Or(tables[id], id); !slices.Contains(out, id) {
				out = append(out, id)
			}
		}
		return out
	}
}

// reportedColumns returns the columns of a plain view with the types that a query of it reports.
func reportedColumns(v *internalv1.PlainViewDef) record.Schema {
	out := SchemaOf(v.Columns)
	for i, text := range v.Reported {
		if text != "" {
			out[i].Declared, _ = record.ParseDeclared(text)
		}
	}
	return out
}

// identityKinds are as pg_attribute has them.
var identityKinds = map[millracev1.Identity]string{
	millracev1.Identity_IDENTITY_ALWAYS: "a", millracev1.Identity_IDENTITY_BY_DEFAULT: "d", millracev1.Identity_IDENTITY_SERIAL: pgcatalog.Serial,
}

// numbered tells which columns of a table INSERT numbers; nil: none.
func (c *Snapshot) numbered(columns []*millracev1.Column, log *internalv1.StreamDef) (out []pgcatalog.Numbered) {
	for i, col := range columns {
		if col.Identity == 0 {
			continue
		}
		if out == nil {
			out = make([]pgcatalog.Numbered, len(columns))
		}
		out[i].Kind = identityKinds[col.Identity]
		if q := c.SequenceByID(c.NumbersOf(log.Stream.Id, col.Name)); q != nil {
			_, out[i].Sequence = c.Split(q.Name)
		} else {
			out[i].Start, out[i].Last = FirstNumber(log), log.GetNextNumber()-1
		}
	}
	return out
}

// FirstNumber is where the numbers of a table's identity column began.
func FirstNumber(log *internalv1.StreamDef) int64 {
	if text := log.GetSql(); strings.Contains(strings.ToLower(text), "start") { // START WITH
		if list, err := parser.Parse(text); err == nil && len(list) == 1 {
			if t, ok := list[0].(*syntax.CreateTable); ok {
				return max(t.FirstNumber(), 1)
			}
		}
	}
	return 1
}

// declared is what was declared of columns besides their types.
func declared(columns []*millracev1.Column) (notNull []bool, defaults []string) {
	for _, col := range columns {
		notNull, defaults = append(notNull, col.NotNull), append(defaults, syntax.ShownDefault(col.Default))
	}
	return notNull, defaults
}

// queryOf returns a function that extracts the query from a view's text, with the current names of the relations that it reads.
func (c *Snapshot) queryOf(name, stored string) func() string {
	return func() string {
		text := stored
		if o := c.ByName[name]; o != nil && len(o.Reads) > 0 {
			text = deparse.CurrentText(o)
		}
		query, err := deparse.QueryOf(text)
		if err != nil {
			return text // of an older version, whose grammar may have been another
		}
		return query
	}
}
