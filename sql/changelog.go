package sql

import (
	"slices"

	"github.com/millrace/millrace/access"
	"github.com/millrace/millrace/internal/fault"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// The changes of a view depend on where ticks fall, so they cannot be recomputed. They are appended to a stream, which CHANGELOG FROM reads.

// The columns that a changelog has after those of its relation.
const (
	ChangelogOp    = "changelog_op"
	ChangelogTime  = "changelog_time"
	ChangelogRowID = "_changelog_row_id"
)

// NoChangelogError is returned for CHANGELOG FROM a relation whose changes are not recorded.
type NoChangelogError struct {
	Of  *Object
	err error
}

func (e *NoChangelogError) Error() string { return e.err.Error() }
func (e *NoChangelogError) Unwrap() error { return e.err }

// changelog scans the stream with the changes of a relation. The privilege to read the relation covers its changes.
func (a *analyzer) changelog(f *syntax.FromItem, of *Object) (*tree.Rel, []scopeColumn, error) {
	if of.Plan == nil {
		return nil, nil, a.Src.Fail(f.NameAt, syntax.StateWrongObject, "", "%q is %s, but CHANGELOG requires a materialized view or table", f.Name, of.Kind.One())
	}
	if err := allow(a.catalog, of, access.Select, a.through); err != nil {
		return nil, nil, err
	}
	stream, ok := a.catalog.Lookup(of.Changelog)
	if !ok {
		return nil, nil, &NoChangelogError{of, a.Src.Fail(f.NameAt, syntax.StateNoRelation,
			"to start recording them, run CREATE VIEW name AS WITH c AS CHANGELOG FROM "+syntax.NameText(of.Bare())+" SELECT * FROM c", "the changes of %q are not recorded", f.Name)}
	}
	return a.scan(f, stream)
}

// ChangelogStream returns the definition of a stream for the changes of a relation. columns are the relation's.
func ChangelogStream(name string, of *Object, columns []*millracev1.Column) (*millracev1.Stream, error) {
	parsed, err := parser.Parse("CREATE STREAM changes (" + ChangelogOp + " SMALLINT, " + ChangelogTime + " TIMESTAMPTZ, " + ChangelogRowID + " BIGINT)")
	if err != nil {
		return nil, err
	}
	stream, err := StreamOf(parsed[0].(*syntax.CreateStream))
	if err != nil {
		return nil, err
	}
	var own []*millracev1.Column
	for i, c := range columns {
		switch {
		case of.Hides(i):
		case slices.Contains([]string{ChangelogOp, ChangelogTime, ChangelogRowID}, c.Name):
			return nil, fault.SQL(fault.Invalid, syntax.StateDuplicate, "the changelog of %q would have two columns named %q; give that column another name", of.Name, c.Name)
		case of.Columns[i].Type == record.Unknown:
			return nil, fault.SQL(fault.Invalid, "42P16", "column %q of %q has no type, which a changelog requires; cast it", c.Name, of.Name)
		default:
			own = append(own, &millracev1.Column{Name: c.Name, Type: c.Type, Declared: c.Declared})
		}
	}
	stream.Name, stream.Columns = name, append(own, stream.Columns...)
	return stream, nil
}
