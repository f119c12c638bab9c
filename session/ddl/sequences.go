package ddl

import (
	"cmp"
	"context"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/result"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/define"
	"github.com/millrace/millrace/sql/dml"
	"github.com/millrace/millrace/sql/syntax"
)

func sequenceDef(name string, q define.Sequence) *internalv1.SequenceDef {
	return &internalv1.SequenceDef{Name: name, Type: q.Type, Start: q.Start, Next: q.Start, Increment: q.Increment, Min: q.Min, Max: q.Max, Cycle: q.Cycle}
}

func (ex *Executor) CreateSequence(ctx context.Context, st *syntax.CreateSequence, out result.Output) (string, error) {
	const tag = "CREATE SEQUENCE"
	if err := ex.tx.BeginDDL(tag); err != nil {
		return "", err
	}
	q, err := define.SequenceOf(st.Src, &st.SequenceOptions, nil)
	if err != nil {
		return "", err
	}
	def := sequenceDef(st.Name, q)
	if err := ex.setOwnedBy(ctx, def, &st.SequenceOptions); err != nil {
		return "", err
	}
	if err := ex.tx.CommitBeforeCreate(ctx, st.Name, false); err != nil {
		return "", err
	}
	res, err := ex.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_CreateSequence{CreateSequence: &internalv1.CreateSequence{Def: def, IfNotExists: st.IfNotExists}}})
	if err != nil {
		return "", err
	}
	return tag, ex.tx.EndCreate(res, tag, st.Name, out)
}

// setOwnedBy applies OWNED BY.
func (ex *Executor) setOwnedBy(ctx context.Context, def *internalv1.SequenceDef, o *syntax.SequenceOptions) error {
	if o.Free {
		def.OwnedBy, def.OwnedColumn = 0, ""
	}
	if o.OwnedBy.Relation == "" {
		return nil
	}
	obj, err := resolve.WithCatalog(ctx, ex.catalog, func(c sql.Catalog) (*sql.Object, error) {
		if obj, ok := c.Lookup(o.OwnedBy.Relation); ok {
			return obj, nil
		}
		return nil, fault.SQL(fault.NotFound, "42P01", "relation %q does not exist", o.OwnedBy.Relation)
	})
	switch {
	case err != nil:
		return err
	case obj.Kind != syntax.ObjectTable:
		return fault.SQL(fault.Invalid, "55000", "sequence cannot be owned by relation %q, which is %s", obj.Name, obj.Kind.One())
	case obj.Columns.Index(o.OwnedBy.Column) < 0:
		return fault.SQL(fault.Invalid, "42703", "column %q of relation %q does not exist", o.OwnedBy.Column, obj.Name)
	}
	def.OwnedBy, def.OwnedColumn = obj.Stream.Id, o.OwnedBy.Column
	return ex.auth.Owns(obj.Name)
}

func (ex *Executor) AlterSequence(ctx context.Context, st *syntax.AlterSequence, out result.Output) (string, error) {
	const tag = "ALTER SEQUENCE"
	if err := ex.tx.BeginDDL(tag); err != nil {
		return "", err
	}
	if err := ex.tx.CommitBeforeDDL(ctx); err != nil {
		return "", err
	}
	if table, column := ex.numberedBy(st.Name); table != nil {
		if err := ex.alterNumbers(ctx, st, table, column); err != nil {
			return "", err
		}
		return tag, ex.tx.EndDDL(tag, out)
	}
	cmd := &internalv1.AlterSequence{Name: st.Name, IfExists: st.IfExists, Restart: st.Restart}
	if was := ex.catalog.Snapshot().Sequences[st.Name]; was != nil {
		old := &define.Sequence{Type: was.Type, Start: was.Start, Increment: was.Increment, Min: was.Min, Max: was.Max, Cycle: was.Cycle}
		q, err := define.SequenceOf(st.Src, &st.SequenceOptions, old)
		if err != nil {
			return "", err
		}
		cmd.Def = sequenceDef(st.Name, q)
		if st.RestartAt != nil {
			cmd.Def.Next = *st.RestartAt
		}
		cmd.Def.OwnedBy, cmd.Def.OwnedColumn = was.OwnedBy, was.OwnedColumn
		if err := ex.setOwnedBy(ctx, cmd.Def, &st.SequenceOptions); err != nil {
			return "", err
		}
	}
	res, err := ex.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_AlterSequence{AlterSequence: cmd}})
	if err != nil {
		return "", err
	}
	if res.Notice != "" {
		return tag, out.Notice("42P01", res.Notice)
	}
	return tag, ex.tx.EndDDL(tag, out)
}

// numberedBy returns the table and the identity column whose implicit sequence has the name, or nil.
func (ex *Executor) numberedBy(name string) (*sql.Object, string) {
	c := ex.catalog.Snapshot()
	if c.Sequences[name] != nil {
		return nil, ""
	}
	for _, o := range c.ByName {
		if o.Kind != syntax.ObjectTable {
			continue
		}
		for _, at := range dml.NumberedColumns(o) {
			if column := o.Columns[at].Name; c.BesideTable(o.Name, column) == name {
				return o, column
			}
		}
	}
	return nil, ""
}

// alterNumbers restarts an identity column, which is the only change that its implicit sequence supports.
func (ex *Executor) alterNumbers(ctx context.Context, st *syntax.AlterSequence, table *sql.Object, column string) error {
	o := st.SequenceOptions
	if o.OwnedBy == (syntax.ColumnOf{Relation: table.Name, Column: column}) { // no change
		o.OwnedBy = syntax.ColumnOf{}
		if !o.Restart && o.Increment == nil && o.Min == nil && o.Max == nil && o.Start == nil && o.Cycle == nil && o.Type == "" && !o.Free {
			return nil
		}
	}
	if !o.Restart || o.Increment != nil || o.Min != nil || o.Max != nil || o.Start != nil || o.Cycle != nil || o.Type != "" || o.OwnedBy.Relation != "" || o.Free {
		return fault.SQL(fault.Unsupported, "0A000", "ALTER SEQUENCE supports only RESTART for an identity column; %q belongs to column %q of table %q", st.Name, column, table.Name)
	}
	if err := ex.auth.Owns(table.Name); err != nil {
		return err
	}
	return ex.writer.RestartColumn(ctx, table, column, o.RestartAt)
}

func (ex *Executor) dropSequences(ctx context.Context, st *syntax.Drop, out result.Output) error {
	res, err := ex.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_DropSequences{DropSequences: &internalv1.DropSequences{
		Names: st.Names, IfExists: st.IfExists, Cascade: st.Cascade,
	}}})
	if err != nil {
		return err
	}
	return result.SendNotices(res, out)
}

// columnSequences returns the sequences for a new table's columns that cannot use the table's own counter.
func columnSequences(c *catalogcache.Snapshot, t *syntax.CreateTable) ([]*internalv1.SequenceDef, error) {
	of, err := define.ColumnSequences(t)
	var out []*internalv1.SequenceDef
	for _, q := range of {
		out = append(out, columnSequence(c, t.Name, &q))
	}
	return out, err
}

func columnSequence(c *catalogcache.Snapshot, table string, q *define.ColumnSequence) *internalv1.SequenceDef {
	def := sequenceDef(cmp.Or(q.Name, c.BesideTable(table, q.Column)), q.Sequence)
	def.OwnedColumn = q.Column
	return def
}
