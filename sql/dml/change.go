package dml

import (
	"github.com/millrace/millrace/access"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/bind"
	"github.com/millrace/millrace/sql/planner"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/typing"
)

// Change is a planned INSERT, UPDATE or DELETE of a table.
type Change struct {
	Table *sql.Object
	// Plan returns the table's columns: the new row for INSERT, the old row and then the new row for UPDATE, and the old row for DELETE.
	Plan *plan.Plan
	Kind ChangeKind
	// OnConflict is the action for an inserted row that violates one of the Arbiters.
	OnConflict syntax.ConflictAction
	Arbiters   Arbiters
	// Conflict computes DO UPDATE. Its input is a BIGINT row number, the existing row and the excluded row. Its output is the row number,
	// whether to update, and the new row.
	Conflict *bind.RowExprs
	// Returned has the columns of RETURNING, or is nil. For UPDATE and DELETE, they are the last columns of Plan.
	Returned record.Schema
	// Returning computes RETURNING for INSERT. Its input is a BIGINT row number, the written row and, for a table, a BIGINT that is not 0 if
	// the row replaced another. Its output is the row number and Returned.
	Returning *bind.RowExprs
	// Once forbids changing a row twice, as MERGE requires.
	Once bool
	// Truncate is set if the DELETE was written as TRUNCATE.
	Truncate bool
	// Numbered lists the columns in which the caller replaces an inserted NULL with the next sequence number.
	Numbered []int
	// Random lists the columns in which the caller replaces an inserted NULL with a random UUID.
	Random []int
}

// ChangeKind is the kind of a Change.
type ChangeKind string

// The kinds of changes.
const (
	ChangeInsert ChangeKind = "INSERT"
	ChangeUpdate ChangeKind = "UPDATE"
	ChangeDelete ChangeKind = "DELETE"
)

// PlanChange plans an INSERT, UPDATE, DELETE or TRUNCATE. It returns the errors of binding, and 42809 if the target cannot be changed.
func PlanChange(s syntax.Statement, c sql.Catalog) (*Change, error) {
	return PlanWithParameters(s, nil, c)
}

// PlanWithParameters is PlanChange with other parameters than the statement's own, such as open ones. If ps is nil, it uses the statement's.
func PlanWithParameters(s syntax.Statement, ps *typing.Parameters, c sql.Catalog) (*Change, error) {
	switch s := s.(type) {
	case *syntax.Insert:
		if ps == nil {
			ps = typing.ParametersOf(s.Base)
		}
		return planInsert(s, ps, c)
	case *syntax.Update:
		if ps == nil {
			ps = typing.ParametersOf(s.Base)
		}
		obj, err := sql.FindWritableTable(s.Src, c, s.Table, s.TableAt)
		if err != nil {
			return nil, err
		}
		if err := sql.Allow(c, obj, updatePrivileges(s), nil); err != nil {
			return nil, err
		}
		rows := updateQuery(s)
		ch := &Change{Table: obj, Kind: ChangeUpdate}
		ch.Plan, err = planRows(ps, c, &bind.Change{Query: rows, Statement: "UPDATE", TargetAt: s.TableAt,
			Edit: func(a *bind.Analyzer, b *bind.Binder, outs []bind.Output) ([]bind.Output, error) {
				outs, err := assignUpdate(s, a, b, outs, obj)
				if err != nil {
					return nil, err
				}
				return ch.addReturning(s.Returning, a, b, outs)
			}})
		return ch, err
	case *syntax.Delete:
		if ps == nil {
			ps = typing.ParametersOf(s.Base)
		}
		obj, err := sql.FindWritableTable(s.Src, c, s.Table, s.TableAt)
		if err != nil {
			return nil, err
		}
		if err := sql.Allow(c, obj, deletePrivileges(s), nil); err != nil {
			return nil, err
		}
		ch := &Change{Table: obj, Kind: ChangeDelete}
		ch.Plan, err = planRows(ps, c, &bind.Change{Query: s.Rows, Statement: "DELETE", TargetAt: s.TableAt,
			Edit: func(a *bind.Analyzer, b *bind.Binder, outs []bind.Output) ([]bind.Output, error) {
				return ch.addReturning(s.Returning, a, b, outs)
			}})
		return ch, err
	case *syntax.Truncate:
		obj, err := sql.FindWritableTable(s.Src, c, s.Table, s.TableAt)
		if err != nil {
			return nil, err
		}
		if err := sql.Allow(c, obj, access.Truncate, nil); err != nil {
			return nil, err
		}
		ch := &Change{Table: obj, Kind: ChangeDelete, Truncate: true}
		ch.Plan, err = planRows(typing.ParametersOf(s.Base), c, &bind.Change{Query: s.Rows, Statement: "TRUNCATE", TargetAt: s.TableAt})
		return ch, err
	}
	return nil, syntax.SourceOf(s).Unsupported(0, "", "this kind of data-modifying statement is not supported")
}

// planRows plans the query of a statement that changes rows.
func planRows(ps *typing.Parameters, c sql.Catalog, change *bind.Change) (*plan.Plan, error) {
	a := bind.NewAnalyzer(change.Query.Src, c, ps)
	q, err := a.ChangeQuery(change)
	if err != nil {
		return nil, err
	}
	return planner.Select(&a.Analysis, q)
}

// TruncatedStream returns the stream that a TRUNCATE names, or nil if the name is not a stream's.
func TruncatedStream(s *syntax.Truncate, c sql.Catalog) (*sql.Object, error) {
	obj, ok := sql.FindRelation(s.Src, c, s.TableAt, s.Table)
	switch {
	case !ok:
		_, err := sql.FindWritableTable(s.Src, c, s.Table, s.TableAt)
		return nil, err
	case obj.Kind != syntax.ObjectStream:
		return nil, nil
	}
	return obj, nil
}
