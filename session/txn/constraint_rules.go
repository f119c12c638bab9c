package txn

import (
	"slices"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/dataflow/expr"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
)

// UNIQUE constraints and foreign keys involve more than the written row. They are expressed as facts: the values of some columns in their ordered
// encoding, in which equal values have equal bytes. A statement computes the facts that its rows gain and lose, looks up other rows by them
// (constraint_lookup.go), runs referential actions (constraint_actions.go) and checks the result (constraint_checks.go). Claims protect the result
// from concurrent writers (constraint_claims.go).

// keyRules holds the UNIQUE constraints and foreign keys of a table. It is nil for a table without any.
type keyRules struct {
	table    *sql.Object
	name     string      // the table's name without its schema
	facts    [][]int     // the columns of each fact
	wheres   []*rowCheck // the predicate of each fact's partial index, or nil
	uniques  []uniqueRule
	children []childRule  // its own foreign keys
	parents  []parentRule // foreign keys that refer to it
}

type uniqueRule struct {
	*sql.Unique
	fact int
}

type childRule struct {
	*sql.Reference
	fact int
}

type parentRule struct {
	*internalv1.ForeignKeyDef
	fact  int // its columns are in the order of the foreign key
	child uint64
}

// rulesOf returns the rules of a table, or nil if it has none.
func rulesOf(c *catalogcache.Snapshot, table *sql.Object) *keyRules {
	referrers := c.Referrers[ids.StreamID(table.Stream.Id)]
	if len(table.Uniques)+len(table.References)+len(referrers) == 0 {
		return nil
	}
	r := &keyRules{table: table, name: c.ShortName(table.Name)}
	for i := range table.Uniques {
		u := &table.Uniques[i]
		if u.Where == nil {
			r.uniques = append(r.uniques, uniqueRule{u, r.fact(u.Columns)})
			continue
		}
		where := &rowCheck{}
		if cond, err := expr.NewCondition(table.Name, u.Where); err == nil { // otherwise rowChecks fails the statement
			where = newRowCheck(table, cond)
		}
		r.facts, r.wheres = append(r.facts, u.Columns), append(r.wheres, where)
		r.uniques = append(r.uniques, uniqueRule{u, len(r.facts) - 1})
	}
	for i := range table.References {
		r.children = append(r.children, childRule{&table.References[i], r.fact(table.References[i].Columns)})
	}
	for _, by := range referrers {
		if columns := catalogcache.PlacesOf(table, c.Streams[ids.StreamID(table.Stream.Id)], by.Ref.Keys); columns != nil {
			r.parents = append(r.parents, parentRule{by.Ref, r.fact(columns), by.Table})
		}
	}
	return r
}

func (r *keyRules) fact(columns []int) int {
	for at, f := range r.facts {
		if r.wheres[at] == nil && slices.Equal(f, columns) {
			return at
		}
	}
	r.facts, r.wheres = append(r.facts, columns), append(r.wheres, nil)
	return len(r.facts) - 1
}

// leftOut is the fact of a row that a partial index excludes. All other facts have at least one byte.
const leftOut = ""

// same reports whether two sets of rules have the same constraints.
func (r *keyRules) same(other *keyRules) bool {
	if r == nil || other == nil {
		return r == other
	}
	return slices.EqualFunc(r.uniques, other.uniques, func(a, b uniqueRule) bool { return a.ID == b.ID }) &&
		slices.EqualFunc(r.children, other.children, func(a, b childRule) bool { return a.ID == b.ID }) &&
		slices.EqualFunc(r.parents, other.parents, func(a, b parentRule) bool { return a.Id == b.Id })
}

// isCurrent reports whether a table has these rules, which may be nil, in a catalog.
func (r *keyRules) isCurrent(c *catalogcache.Snapshot, table *sql.Object) bool {
	now, err := c.CurrentTable(table.Stream.Id)
	return err == nil && r.same(rulesOf(c, now))
}

// of returns the facts of row i, or nil if there is no row.
func (r *keyRules) of(d *record.Delta, i int) []string {
	if r == nil || d == nil {
		return nil
	}
	out := make([]string, len(r.facts))
	for f := range r.facts {
		out[f] = r.valueOf(f, d, i)
	}
	return out
}

// valueOf returns one fact of row i.
func (r *keyRules) valueOf(fact int, d *record.Delta, i int) string {
	if where := r.wheres[fact]; where != nil && !where.holds(d, i) {
		return leftOut
	}
	var buf []byte
	for _, c := range r.facts[fact] {
		buf = record.AppendOrdered(buf, &d.Cols[c], i)
	}
	return string(buf)
}

// counts reports whether a UNIQUE constraint applies to a value. It ignores values with a NULL, unless nulls is set (NULLS NOT DISTINCT).
func (r *keyRules) counts(fact int, value string, nulls bool) bool {
	return value != leftOut && (nulls || !r.hasNull(fact, value))
}

// hasNull reports whether a value contains a NULL.
func (r *keyRules) hasNull(fact int, value string) bool {
	for _, v := range r.values(fact, value) {
		if v.Null {
			return true
		}
	}
	return false
}

// values decodes a fact's value into its columns.
func (r *keyRules) values(fact int, value string) []record.Value {
	rest := []byte(value)
	out := make([]record.Value, len(r.facts[fact]))
	for i, c := range r.facts[fact] {
		col := record.NewColumn(r.table.Columns[c].Type, 1)
		var err error
		if rest, err = record.DecodeOrdered(rest, &col); err != nil {
			return nil // cannot happen: valueOf encoded it
		}
		out[i] = col.Value(0)
	}
	return out
}

// text formats a fact as PostgreSQL does: (a, b)=(1, x).
func (r *keyRules) text(columns []int, fact int, value string) string {
	d := record.NewDelta(r.table.Columns, 1)
	r.appendRow(d, fact, value)
	return KeyText(r.table, d, 0, columns)
}

// appendRow appends a row that has a fact's columns, and is NULL in the others.
func (r *keyRules) appendRow(d *record.Delta, fact int, value string) {
	rest := []byte(value)
	for c := range d.Cols {
		if !slices.Contains(r.facts[fact], c) {
			d.Cols[c].AppendNull()
		}
	}
	for _, c := range r.facts[fact] {
		rest, _ = record.DecodeOrdered(rest, &d.Cols[c]) // cannot fail: valueOf encoded it
	}
	d.N++
}
