package define

import (
	"slices"

	"github.com/millrace/millrace/internal/fault"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

// The changes of a view depend on where ticks fall, so they cannot be recomputed. They are appended to a stream, which CHANGELOG FROM reads.

// The columns that a changelog has after those of its relation.
const (
	ChangelogOp    = "changelog_op"
	ChangelogTime  = "changelog_time"
	ChangelogRowID = "_changelog_row_id"
)

// ChangelogReplaced precedes the row ID in the record of a deletion that a view's replacement has caused. Only the change stream of a queue has it,
// and it is not a column.
const ChangelogReplaced = `"_changelog_replaced":true,`

// ChangelogStream returns the definition of a stream for the changes of a relation. columns are the relation's.
func ChangelogStream(name string, of *sql.Object, columns []*millracev1.Column) (*streamv1.Stream, error) {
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
