package sources

import (
	"strings"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
)

// alterStatement returns the ALTER TABLE that lets a table hold the upstream columns, or "" if it holds them already or cannot be altered to.
func alterStatement(table *streamv1.Stream, upstream record.Schema) (string, error) {
	have, name := catalogcache.SchemaOf(table.Columns), syntax.NameText(table.Name)
	var actions []string
	for _, f := range upstream {
		column := syntax.NameText(f.Name)
		switch i := have.Index(f.Name); {
		case i < 0:
			actions = append(actions, "ADD COLUMN IF NOT EXISTS "+column+" "+f.TypeName())
		case holds(have[i], f):
		case f.Type == have[i].Type && f.Declared.Widens(have[i].Declared):
			actions = append(actions, "ALTER COLUMN "+column+" TYPE "+f.TypeName())
		default:
			return "", fault.New(fault.Invalid, "column %[2]s has type %[3]s upstream, which does not fit type %[4]s of table %[1]s; "+
				"run ALTER TABLE %[1]s DROP COLUMN %[2]s, ADD COLUMN %[2]s %[3]s and then ALTER TABLE %[1]s RESYNC, or create the table again if the column is part of its key",
				name, column, f.TypeName(), have[i].TypeName())
		}
	}
	if len(actions) == 0 {
		return "", nil
	}
	return "ALTER TABLE " + name + " " + strings.Join(actions, ", "), nil
}

// holds reports whether a column stores every value of an upstream column exactly.
func holds(column, upstream record.Field) bool {
	if column.Type == upstream.Type {
		return column.Declared.Widens(upstream.Declared)
	}
	return !column.Declared.Narrows() && (column.Type == record.Text || column.Type == record.Numeric && upstream.Type == record.BigInt)
}
