package ddl

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/service/jobs"
	"github.com/millrace/millrace/session/resolve"
	"github.com/millrace/millrace/session/txn"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/define"
	"github.com/millrace/millrace/sql/syntax"
)

// rowValues stands for the values of the violating row in the error of a RowCheck.
const rowValues = "\x00"

// condition is a constraint on single rows.
type condition struct {
	violated string   // an expression that is true for a violating row
	columns  []string // that it uses
	err      error
}

func hasNoNulls(table *sql.Object, column string) condition {
	return condition{resolve.Quote(column) + " IS NULL", []string{column}, fault.SQL(fault.Invalid, "23502", "column %q of relation %q contains null values", column, table.Name)}
}

func fitsType(table *sql.Object, column string, n *define.Narrower) condition {
	return condition{n.Broken, []string{column}, fault.SQL(fault.Invalid, n.State, "%s: column %q of relation %q contains such a value", n.Text, column, table.Name)}
}

func satisfies(table *sql.Object, check *millracev1.Check) condition {
	return condition{"NOT (" + check.Expression + ")", check.Columns, fault.SQL(fault.Invalid, "23514", "check constraint %q of relation %q is violated by some row", check.Name, table.Name)}
}

// rowSource writes queries over a table as an ALTER will leave it.
type rowSource struct {
	table   *sql.Object
	staged  map[string]*millracev1.Column // see alteration
	unadded bool                          // the staged columns do not exist yet
}

// from returns a FROM item that has some columns under their final names. ok is false if the values of one of them are not known yet.
func (s rowSource) from(columns []string, alias string) (item string, ok bool) {
	var list []string
	stored := true
	for _, name := range slices.Compact(slices.Sorted(slices.Values(columns))) {
		col := s.staged[name]
		value := resolve.Quote(cmp.Or(col.GetName(), name))
		if col != nil && s.unadded {
			if value, ok = initialValue(col); !ok {
				return "", false
			}
		}
		stored = stored && value == resolve.Quote(name)
		list = append(list, value+" AS "+resolve.Quote(name))
	}
	table := resolve.Quote(s.table.Name)
	switch {
	case !stored:
		return "(SELECT " + strings.Join(list, ", ") + " FROM " + table + ") AS " + cmp.Or(alias, table), true
	case alias != "":
		return table + " AS " + alias, true
	}
	return table, true
}

// initialValue returns the value that a new column has in all existing rows. ok is false if a backfill gives each row its own.
func initialValue(col *millracev1.Column) (text string, ok bool) {
	if col.Fill == nil && (col.Default != "" || col.Generated != "" || col.Identity != 0) {
		return "", false
	}
	value := "NULL"
	if col.Fill != nil {
		value = syntax.LiteralText(*col.Fill)
	}
	f := catalogcache.SchemaOf([]*millracev1.Column{col})[0]
	if f.Declared.Kind == record.DeclaredChar {
		f.Declared = record.Declared{} // the value already fits, so no cast is needed
	}
	return "CAST(" + value + " AS " + f.TypeName() + ")", true
}

// check returns the query for a condition, or nothing if its columns have no values yet. The other methods do the same.
func (s rowSource) check(c condition) []*internalv1.RowCheck {
	from, ok := s.from(c.columns, "")
	if !ok {
		return nil
	}
	return []*internalv1.RowCheck{{Query: "SELECT 1 FROM " + from + " WHERE " + c.violated + " LIMIT 1", Error: jobs.Encode(c.err)}}
}

// keyChecks returns the queries for the constraints that a command adds. keys may be nil.
func (s rowSource) keyChecks(c *catalogcache.Snapshot, keys *internalv1.ChangeConstraints) (out []*internalv1.RowCheck) {
	for _, u := range keys.GetAddUniques() {
		out = append(out, s.uniqueCheck(u)...)
	}
	for _, r := range keys.GetAddReferences() {
		out = append(out, s.referenceCheck(c, r)...)
	}
	return out
}

func (s rowSource) uniqueCheck(u *internalv1.UniqueDef) []*internalv1.RowCheck {
	from, ok := s.from(slices.Concat(u.Columns, u.Where.GetColumns()), "")
	if !ok {
		return nil
	}
	names := quoted("", u.Columns)
	var conditions []string
	if !u.NullsEqual {
		conditions = append(conditions, strings.Join(names, " IS NOT NULL AND ")+" IS NOT NULL")
	}
	if u.Where != nil {
		conditions = append(conditions, "("+u.Where.Expression+")")
	}
	if len(conditions) > 0 {
		from += " WHERE " + strings.Join(conditions, " AND ")
	}
	list, key, message := strings.Join(names, ", "), s.keyText(u.Columns), fmt.Sprintf("could not create unique index %q", u.Name)
	err := fault.SQL(fault.Exists, "23505", "%s: key %s is duplicated", message, key).WithReason("DUPLICATE_KEY").
		WithRule(fault.Rule{Table: s.table.Name, Constraint: u.Name, Message: message, Detail: "Key " + key + " is duplicated."})
	return []*internalv1.RowCheck{{Query: "SELECT " + list + " FROM " + from + " GROUP BY " + list + " HAVING count(*) > 1 LIMIT 1", Error: jobs.Encode(err), AsNode: true}}
}

// referenceCheck also returns nothing for a foreign key that is NOT VALID.
func (s rowSource) referenceCheck(c *catalogcache.Snapshot, r *internalv1.ForeignKeyDef) []*internalv1.RowCheck {
	parent := s
	if other, err := c.CurrentTable(r.Table); err == nil && r.Table != s.table.Stream.Id {
		parent = rowSource{table: other}
	}
	children, known := s.from(r.Columns, "c")
	parents, keysKnown := parent.from(r.Keys, "p")
	if r.Unchecked || !known || !keysKnown {
		return nil
	}
	names, keys := quoted("c.", r.Columns), quoted("p.", r.Keys)
	on := make([]string, len(names))
	for i := range names {
		on[i] = names[i] + " = " + keys[i]
	}
	query := "SELECT " + strings.Join(names, ", ") + " FROM " + children + " LEFT JOIN " + parents + " ON " + strings.Join(on, " AND ") +
		" WHERE " + strings.Join(names, " IS NOT NULL AND ") + " IS NOT NULL AND " + keys[0] + " IS NULL LIMIT 1"
	return []*internalv1.RowCheck{{Query: query, Error: jobs.Encode(txn.NoParent(c, s.table.Name, r.Name, s.keyText(r.Columns), parent.table.Name)), AsNode: true}}
}

// keyText names some columns and their values as PostgreSQL does: (a, b)=(1, x).
func (s rowSource) keyText(columns []string) string {
	names := slices.Clone(columns)
	for i, name := range names {
		if at := s.table.Columns.Index(name); at >= 0 {
			names[i] = s.table.ColumnText(at)
		}
	}
	return "(" + strings.Join(names, ", ") + ")=(" + rowValues + ")"
}

func quoted(prefix string, names []string) []string {
	out := make([]string, len(names))
	for i, name := range names {
		out[i] = prefix + resolve.Quote(name)
	}
	return out
}
