package bind

import (
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// NoChangelogError is returned for CHANGELOG FROM a relation whose changes are not recorded.
type NoChangelogError struct {
	Of  *sql.Object
	err error
}

func (e *NoChangelogError) Error() string { return e.err.Error() }

func (e *NoChangelogError) Unwrap() error { return e.err }

// changelog scans the stream with the changes of a relation. The privilege to read the relation covers its changes.
func (a *Analyzer) changelog(f *syntax.FromItem, of *sql.Object) (*tree.Rel, []scopeColumn, error) {
	if of.Plan == nil {
		return nil, nil, a.Src.Fail(f.NameAt, syntax.StateWrongObject, "", "%q is %s, but CHANGELOG requires a materialized view or table", f.Name, of.Kind.One())
	}
	if err := sql.Allow(a.catalog, of, access.Select, a.runAs.reader); err != nil {
		return nil, nil, err
	}
	stream, ok := a.catalog.Lookup(of.Changelog)
	if !ok {
		return nil, nil, &NoChangelogError{of, a.Src.Fail(f.NameAt, syntax.StateNoRelation,
			"to start recording them, run CREATE VIEW name AS WITH c AS CHANGELOG FROM "+syntax.NameText(of.Bare())+" SELECT * FROM c", "the changes of %q are not recorded", f.Name)}
	}
	return a.scan(f, stream)
}
