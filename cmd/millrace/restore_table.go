package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/deparse"
	"github.com/millrace/millrace/sql/syntax"
)

// withoutUnfinishedChanges returns a table without the columns that a job had not filled yet, and without the checks that it had not validated.
// The statement had not succeeded at the backup's tick, and the rows may violate its definitions.
func withoutUnfinishedChanges(table *sql.Object, jobs []*internalv1.Job) (*sql.Object, error) {
	o, s := *table, proto.CloneOf(table.Stream)
	o.Stream = s
	for _, job := range jobs {
		if job.Object != s.Id {
			continue
		}
		var plan internalv1.JobPlan
		if err := proto.Unmarshal(job.Plan, &plan); err != nil {
			return nil, fault.Wrap(fault.Corrupted, err, "the plan of job %d", job.Id)
		}
		for _, step := range plan.Steps[min(int(job.Step), len(plan.Steps)):] {
			for _, b := range step.Backfills {
				if at := o.Columns.Index(b.Column); at >= 0 { // the job has added this column and all later ones
					o.Columns, s.Columns = o.Columns[:at], s.Columns[:at]
				}
			}
		}
		s.Checks = slices.DeleteFunc(s.Checks, func(c *millracev1.Check) bool {
			return slices.Contains(job.Unvalidated, c.Name) || slices.ContainsFunc(c.Columns, func(name string) bool { return o.Columns.Index(name) < 0 })
		})
		o.Uniques = slices.DeleteFunc(slices.Clone(o.Uniques), func(u sql.Unique) bool {
			return slices.Contains(job.Unvalidated, u.Name) || slices.ContainsFunc(u.Columns, func(at int) bool { return at >= len(o.Columns) })
		})
	}
	return &o, nil
}

// identity is an identity or serial column of the table, with its counter in the backup.
type identity struct {
	column  int
	counter *internalv1.SequenceDef
}

// identities omits the hidden key of a table without a primary key, because the copy numbers its rows again.
func (c *objectCopy) identities() (out []identity) {
	log := c.catalog.Streams[ids.StreamID(c.object.Stream.Id)]
	for i, column := range c.object.Stream.Columns {
		if column.Identity == millracev1.Identity_IDENTITY_UNSPECIFIED || column.Name == syntax.RowColumn {
			continue
		}
		counter := c.catalog.SequenceByID(c.catalog.NumbersOf(log.Stream.Id, column.Name))
		if counter == nil { // the table itself has it
			counter = &internalv1.SequenceDef{Start: catalogcache.FirstNumber(log), Next: log.NextNumber, Increment: 1, Min: 1, Max: math.MaxInt64}
		}
		out = append(out, identity{i, counter})
	}
	return out
}

// withIdentityOptions adds the options of the identity columns to the table's definition, which does not show them.
func (c *objectCopy) withIdentityOptions(definition string) string {
	s := c.object.Stream
	for _, id := range c.identities() {
		q, column := id.counter, s.Columns[id.column]
		options := fmt.Sprintf("START WITH %d", q.Start)
		if q.Id != 0 {
			options += fmt.Sprintf(" INCREMENT BY %d MINVALUE %d MAXVALUE %d", q.Increment, q.Min, q.Max)
		}
		if q.Cycle {
			options += " CYCLE"
		}
		if line := "\n  " + deparse.ColumnDefinition(s, column, c.object.Columns[id.column]); column.Identity != millracev1.Identity_IDENTITY_SERIAL {
			definition = strings.Replace(definition, line, line+" ("+options+")", 1)
		}
	}
	return definition
}

// continueIdentities makes each identity column of the copy continue where the original's did, and after the values that its rows have.
func (c *objectCopy) continueIdentities(ctx context.Context) error {
	for _, id := range c.identities() {
		q, column := id.counter, c.object.Stream.Columns[id.column].Name
		aggregate, reached := "max", ">="
		if q.Increment < 0 {
			aggregate, reached = "min", "<="
		}
		last, err := queryText(ctx, c.from, fmt.Sprintf("SELECT %s(%s) FROM %s WHERE %[2]s %[4]s %d AND %[2]s BETWEEN %[6]d AND %d",
			aggregate, quoted(column), quoted(c.object.Name), reached, q.Next, q.Min, q.Max))
		if err != nil {
			return err
		}
		value, taken := last, true
		if last == "" || q.Cycle {
			value, taken = strconv.FormatInt(q.Next, 10), q.Exhausted
		}
		sequence, err := queryText(ctx, c.to, fmt.Sprintf("SELECT pg_get_serial_sequence(%s, %s)", literal(c.qualifiedTemp()), literal(column)))
		if err != nil {
			return err
		}
		if _, err := queryText(ctx, c.to, fmt.Sprintf("SELECT setval(%s, %s, %t)", literal(sequence), value, taken)); err != nil {
			return err
		}
		// A counter of the table itself is no sequence, and follows the table's name. A sequence keeps its name if the final one is taken.
		_, err = c.to.Exec(ctx, fmt.Sprintf("ALTER SEQUENCE IF EXISTS %s RENAME TO %s", sequence, quoted(syntax.OwnedName(c.bare, column, "seq"))))
		if err != nil && fault.KindOf(err) != fault.Exists {
			return err
		}
	}
	return nil
}

// These bound one INSERT, unless it has a single row. The text of a statement is limited to 1 MiB.
const (
	rowsAtOnce  = 500
	bytesAtOnce = 256 << 10
)

// copyRows inserts all rows of the table into the copy.
func (c *objectCopy) copyRows(ctx context.Context) (n int64, err error) {
	var columns []string
	for _, c := range c.object.Stream.Columns {
		if c.Generated == "" && c.Name != syntax.RowColumn { // the copy computes generated columns and numbers its rows itself
			columns = append(columns, quoted(c.Name))
		}
	}
	list := strings.Join(columns, ", ")
	rows, err := c.from.Query(ctx, fmt.Sprintf("SELECT %s FROM %s", list, quoted(c.object.Name)))
	if err != nil {
		return 0, err
	}
	defer rows.Close()
	into := fmt.Sprintf("INSERT INTO %s (%s) OVERRIDING SYSTEM VALUE VALUES ", quoted(c.temp), list)
	var tuples []string
	size := 0
	flush := func() error {
		if len(tuples) == 0 {
			return nil
		}
		_, err := c.to.Exec(ctx, into+strings.Join(tuples, ", "))
		n += int64(len(tuples))
		tuples, size = tuples[:0], 0
		return err
	}
	for rows.Next() {
		values := make([]string, len(columns))
		for i, v := range rows.Values() {
			values[i] = "NULL"
			if !v.Null {
				values[i] = literal(string(record.AppendTextValue(nil, v)))
			}
		}
		tuple := "(" + strings.Join(values, ", ") + ")"
		if len(tuples) == rowsAtOnce || size+len(tuple) > bytesAtOnce {
			if err := flush(); err != nil {
				return n, err
			}
		}
		tuples, size = append(tuples, tuple), size+len(tuple)
	}
	return n, errors.Join(rows.Err(), flush())
}

// literal writes a text so that any type can be read from it.
func literal(text string) string {
	text = strings.ReplaceAll(text, "'", "''")
	if strings.Contains(text, `\`) {
		return "E'" + strings.ReplaceAll(text, `\`, `\\`) + "'"
	}
	return "'" + text + "'"
}
