package ddl

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/service/jobs"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/compile"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// The methods in this file run in a session that the leader opens for a job, with the privileges of the job's owner.

// WorkOnTable implements jobs.Tables.
func (al *Alterer) WorkOnTable(ctx context.Context, job *internalv1.Job, step *internalv1.JobStep) error {
	// The primaries reject the later writes of a node that does not answer. One that it has already prepared ends before a read of the table does,
	// but may count only at a later tick, so the work is done twice.
	if step.AwaitWriters && !al.cluster.AwaitWriters(ctx, al.catalog.State().Index) {
		if err := al.fillAndCheck(ctx, job, step); err != nil {
			return err
		}
	}
	return al.fillAndCheck(ctx, job, step)
}

func (al *Alterer) fillAndCheck(ctx context.Context, job *internalv1.Job, step *internalv1.JobStep) error {
	if err := al.reader.CatchUp(ctx); err != nil {
		return err
	}
	for _, b := range step.Backfills {
		if err := al.backfill(ctx, job.Object, b.Column); err != nil {
			return err
		}
	}
	for _, check := range step.Checks {
		row, err := al.firstRow(ctx, check.Query, check.AsNode)
		if err != nil {
			return err
		}
		if row != nil {
			return violation(check, row)
		}
	}
	return nil
}

// violation returns the error of a check that has found a row.
func violation(check *internalv1.RowCheck, row *record.Delta) error {
	values := make([]string, len(row.Cols))
	for i := range row.Cols {
		if values[i] = "null"; !row.Cols[i].Null(0) {
			values[i] = string(record.AppendText(nil, &row.Cols[i], 0))
		}
	}
	err, text := jobs.Decode(check.Error), strings.Join(values, ", ")
	if err.Message = strings.Replace(err.Message, rowValues, text, 1); err.Rule != nil {
		err.Rule.Detail = strings.Replace(err.Rule.Detail, rowValues, text, 1)
	}
	return err
}

// firstRow returns the first row of a generated query, or nil if there is none.
func (al *Alterer) firstRow(ctx context.Context, query string, asNode bool) (row *record.Delta, err error) {
	statements, err := parser.Parse(query)
	if err != nil {
		return nil, err
	}
	read := func() error {
		p, l, err := al.reader.PlanRead(ctx, func(c sql.Catalog) (*plan.Plan, error) { return compile.PlanSelect(statements[0].(*syntax.Select), c) })
		if err != nil {
			return err
		}
		return al.reader.Run(ctx, p, l, func(d *record.Delta) error {
			if row == nil && d.N > 0 {
				row = d.Gathered([]int32{0})
			}
			return nil
		})
	}
	if asNode {
		err = al.auth.AsNode(read)
	} else {
		err = al.auth.ForMaintenance(read)
	}
	return row, err
}

// backfill computes a new column in the rows that lack it. Rows that are inserted meanwhile get their values from INSERT.
func (al *Alterer) backfill(ctx context.Context, log uint64, column string) error {
	o, err := al.catalog.Snapshot().CurrentTable(log)
	if err != nil || o.Columns.Index(column) < 0 {
		return fault.SQL(fault.NotFound, "42703", "column %q or its table was dropped concurrently", column)
	}
	col, text := o.Stream.Columns[o.Columns.Index(column)], "UPDATE "+resolve.Quote(o.Name)+" SET "+resolve.Quote(column)+" = DEFAULT"
	if col.Identity != 0 {
		return al.numberRows(ctx, o, column)
	}
	if col.Generated == "" {
		text += " WHERE " + resolve.Quote(column) + " IS NULL"
	}
	_, err = runText(ctx, al.session, text)
	return err
}

// numberRows gives the rows that lack an identity column the next values of its sequence, in the order of their keys.
func (al *Alterer) numberRows(ctx context.Context, o *sql.Object, column string) error {
	table, name := resolve.Quote(o.Name), resolve.Quote(column)
	row, err := al.firstRow(ctx, "SELECT count(*) FROM "+table+" WHERE "+name+" IS NULL", false)
	if err != nil || row.Cols[0].Ints[0] == 0 {
		return err
	}
	c, count := al.catalog.Snapshot(), row.Cols[0].Ints[0]
	sequence := c.SequenceByID(c.NumbersOf(o.Stream.Id, column))
	if sequence == nil {
		return fault.SQL(fault.NotFound, "42P01", "the sequence of column %q was dropped concurrently", column)
	}
	taken, err := al.tx.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_TakeNumbers{TakeNumbers: &internalv1.TakeNumbers{Log: sequence.Id, Count: uint32(min(count, math.MaxUint32))}}})
	if err != nil {
		return err
	}
	if int64(taken.Numbers) < count {
		return fault.SQL(fault.Exhausted, "2200H", "sequence %q has too few values for the %d rows of table %q", sequence.Name, count, o.Name)
	}
	var keys, named, same []string
	for i, k := range o.Key {
		key, as := resolve.Quote(o.Columns[k].Name), fmt.Sprint("k", i)
		keys, named, same = append(keys, key), append(named, key+" AS "+as), append(same, "a."+key+" = b."+as)
	}
	_, err = runText(ctx, al.session, fmt.Sprintf(
		"UPDATE %[1]s AS a SET %[2]s = %[3]d + (b.n - 1) * (%[4]d)::bigint FROM (SELECT %[5]s, row_number() OVER (ORDER BY %[6]s) AS n FROM %[1]s WHERE %[2]s IS NULL) AS b WHERE %[7]s AND b.n <= %[8]d",
		table, name, taken.FirstNumber, sequence.Increment, strings.Join(named, ", "), strings.Join(keys, ", "), strings.Join(same, " AND "), count))
	return err
}

// RefreshChanges implements jobs.Tables.
func (al *Alterer) RefreshChanges(ctx context.Context, job *internalv1.Job, changes []*internalv1.Command) error {
	c := al.catalog.Snapshot()
	for _, cmd := range changes {
		if drop := cmd.GetDropObjects(); drop != nil && job.Kind == internalv1.Job_KIND_ALTER_TABLE {
			// CASCADE must not drop an object that has taken the name of a reader since the job was planned.
			drop.Names = slices.DeleteFunc(drop.Names, func(name string) bool { return !readsRelation(c, name, job.Object) })
		}
		alter := cmd.GetAlterColumns()
		if alter == nil {
			continue
		}
		if err := al.subjects.refreshAvro(ctx, alter, ""); err != nil {
			return err
		}
		if job.State == internalv1.Job_STATE_UNDOING || job.Kind == internalv1.Job_KIND_REPAIR_TABLE {
			alter.Unaffected = catalog.Readers(c.State, job.Object) // they are older than the columns that are dropped
		} else {
			alter.Unaffected = al.unaffected(c, alter.Name, alter.Changes)
		}
		r, err := al.retyping(c, alter.Name, alter.Changes)
		if alter.Retyping = r.command; err != nil && job.State != internalv1.Job_STATE_UNDOING { // an undo must not fail
			return err
		}
	}
	return nil
}

// readsRelation reports whether the object with a name reads a stream or a table's log.
func readsRelation(c *catalogcache.Snapshot, name string, log uint64) bool {
	of := c.ByName[c.Streams[ids.StreamID(log)].GetStream().GetName()]
	return of != nil && (of.Changelog == name || slices.ContainsFunc(c.ReadersOf(of), func(r catalogcache.Reader) bool { return r.Name == name }))
}
