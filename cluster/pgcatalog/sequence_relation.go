package pgcatalog

import (
	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// As in PostgreSQL, a query can read a sequence as a relation with one row.

// sequencePrefix precedes the stored name of a sequence in a scan.
const sequencePrefix = "sequence "

var sequenceColumns = record.Schema{{Name: "last_value", Type: record.BigInt}, {Name: "log_cnt", Type: record.BigInt}, {Name: "is_called", Type: record.Boolean}}

// sequenceStoredAs returns the sequence with a stored name, or nil.
func (x *execution) sequenceStoredAs(name string) *sequence {
	for _, q := range x.sequences() {
		if (&Relation{Name: q.Name, Schema: q.relation().Schema}).Stored() == name {
			return q
		}
	}
	return nil
}

func (c *Catalog) sequenceRelation(name string) *sql.Object {
	if c.execution().sequenceStoredAs(name) == nil {
		return nil
	}
	return &sql.Object{Kind: syntax.ObjectSystem, Name: sequencePrefix + name, Columns: sequenceColumns}
}

// feedSequence is feed for a sequence. That of an identity column has the privileges of its table.
func (c *Catalog) feedSequence(op int, scan *plan.Scan, name string, to *dataflow.Fragment) error {
	x := c.execution()
	q := x.sequenceStoredAs(name)
	if q == nil {
		return fault.SQL(fault.NotFound, "42P01", "sequence %q does not exist", name)
	}
	on, last := q.relation().object(), q.Last
	ofTable := q.relation() == q.of
	if on.Kind = "sequence"; ofTable {
		on.Kind = "table"
	}
	if err := x.rights.policy.Granted(x.rights.who, access.Select, on); err != nil {
		return err
	}
	if !q.Taken { // the row has the next number
		if last += q.Increment; ofTable {
			last = q.Start
		}
	}
	values := map[string]Value{"last_value": last, "log_cnt": int64(0), "is_called": q.Taken}
	rows := &record.Delta{N: 1}
	for _, column := range scan.Columns {
		col := record.NewColumn(sequenceColumns[sequenceColumns.Index(column)].Type, 1)
		appendValue(&col, values[column])
		rows.Cols = append(rows.Cols, col)
	}
	return to.Push(op, rows)
}
