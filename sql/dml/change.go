package dml

import (
	"cmp"

	"github.com/millrace/millrace/internal/access"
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
	Conflict   *ConflictUpdate // nil without DO UPDATE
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
	// Inserted, Updated and Existing are what row-level security requires of new rows, of changed rows, and of the rows that ON CONFLICT or MERGE
	// finds. Each may be nil. PolicyReads is a plan with all their inputs, and is nil if they all are.
	Inserted, Updated, Existing *PolicyCheck
	PolicyReads                 *plan.Plan

	limits *sql.Restriction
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
	return planChange(s, ps, c, false)
}

// PlanMergeBranch is PlanChange for a branch of MERGE.
func PlanMergeBranch(s syntax.Statement, c sql.Catalog) (*Change, error) {
	return planChange(s, nil, c, true)
}

func planChange(s syntax.Statement, ps *typing.Parameters, c sql.Catalog, merges bool) (*Change, error) {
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
		ch := &Change{Table: obj, Kind: ChangeUpdate, Once: merges}
		err = ch.planTarget(ps, c, &bind.Change{Commands: updatePrivileges(s), Query: updateQuery(s), Statement: "UPDATE", TargetAt: s.TableAt,
			Edit: func(a *bind.Analyzer, b *bind.Binder, outs []bind.Output) ([]bind.Output, error) {
				outs, err := assignUpdate(s, a, b, outs, obj)
				if err := cmp.Or(err, ch.checkAssigned(s.Set)); err != nil {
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
		ch := &Change{Table: obj, Kind: ChangeDelete, Once: merges}
		err = ch.planTarget(ps, c, &bind.Change{Commands: deletePrivileges(s), Query: s.Rows, Statement: "DELETE", TargetAt: s.TableAt,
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

// planTarget authorizes an UPDATE or DELETE, and plans its query.
func (ch *Change) planTarget(ps *typing.Parameters, c sql.Catalog, change *bind.Change) error {
	return authorize(c, ch.Table, change.Commands, !ch.Once, func(want access.Privilege, limits *sql.Restriction) (err error) {
		ch.limits, ch.Returned = limits, nil
		if change.Restriction, change.Commands = limits, want; ch.Once { // MERGE fails for a matched row that it may not change
			change.Commands = access.Select
		}
		if ch.Plan, err = planRows(ps, c, change); err != nil {
			return err
		}
		return ch.addPolicyChecks(c, want)
	})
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
