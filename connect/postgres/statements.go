package postgres

import (
	"fmt"
	"hash/fnv"
	"slices"
	"strings"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/record"
)

// statements holds the SQL of a sink. The changes of a batch are copied into a temporary table with the target's types, and then one DELETE and one upsert
// apply them. The temporary table has the columns c0, c1, ... and gone, which marks deletions. It has the alias s, and the target has the alias t.
type statements struct {
	target   *table
	columns  record.Schema
	key      []int
	asJSON   []bool // the target's column is JSON, and the sink's is not
	table    string
	progress string
	advance  string // sets the tick, unless another epoch has taken over
	copy     string

	// The rest is empty without a key, because rows are then copied into the target itself.
	prepare string // creates the temporary table
	changes string // its name
	remove  []string
	// An upsert finds no row whose key has a NULL, so such rows are deleted first.
	removeNulls string
	upsert      []string
	claims      *claims // nil if the sink cannot record its keys
}

func newStatements(t *table, spec connect.SinkSpec) *statements {
	s := &statements{target: t, columns: spec.Columns, key: spec.Key, table: t.sql(), progress: quote(t.schema) + "." + quote(progressTable)}
	s.advance = fmt.Sprintf("UPDATE %s SET tick = $3::bigint, at = now() WHERE sink = $1 AND epoch = $2::bigint", s.progress)
	var names, set []string
	overriding := ""
	for i, f := range spec.Columns {
		c := t.column(f.Name)
		names = append(names, f.Name)
		s.asJSON = append(s.asJSON, c.isJSON() && f.Type != record.Text && f.Type != record.JSONB)
		if c.always {
			overriding = " OVERRIDING SYSTEM VALUE"
		}
		if !slices.Contains(s.key, i) {
			set = append(set, fmt.Sprintf("%s = excluded.%[1]s", quote(f.Name)))
		}
	}
	if len(s.key) == 0 {
		s.copy = fmt.Sprintf("COPY %s (%s) FROM STDIN", s.table, quoteAll(names, ", "))
		return s
	}
	// A pooler may hand this session to another sink, so the name depends on the sink and its columns.
	name := fmt.Sprintf("_millrace_%x", hashOf(spec.ID, t.oid, t.typesText(), s.staged()))
	s.prepare = fmt.Sprintf("CREATE TEMPORARY TABLE IF NOT EXISTS %s ON COMMIT DELETE ROWS AS SELECT %s, false AS gone FROM %s WITH NO DATA", name, s.staged(), s.table)
	s.changes = "pg_temp." + name
	s.copy = fmt.Sprintf("COPY %s FROM STDIN", s.changes)

	s.remove = []string{fmt.Sprintf("DELETE FROM %s t USING %s s WHERE s.gone AND %s", t.rows(), s.changes, s.sameKey())}
	if t.rowSecurity {
		s.remove = append(s.remove, s.reject("s.gone AND "+s.sameKey(), "insufficient_privilege", "a row-level security policy prevents the sink from deleting a row"))
	}
	s.removeNulls = fmt.Sprintf("DELETE FROM %s t USING %s s WHERE %s", t.rows(), s.changes, s.sameNullKey())
	action := "NOTHING"
	if len(set) > 0 {
		action = "UPDATE SET " + strings.Join(set, ", ")
	}
	var staged []string
	for i := range names {
		staged = append(staged, fmt.Sprint("c", i))
	}
	s.upsert = []string{fmt.Sprintf("INSERT INTO %s (%s)%s SELECT %s FROM %s WHERE NOT gone ON CONFLICT (%s) DO %s",
		s.table, quoteAll(names, ", "), overriding, strings.Join(staged, ", "), s.changes, s.eachKey("%[1]s", ", "), action)}
	if equal := s.eachKey("t.%s = s.%s", " AND "); equal != s.sameKey() {
		s.upsert = append(s.upsert, s.reject("NOT s.gone AND "+equal+" AND NOT ("+s.sameKey()+")", "unique_violation", "the target considers the key equal to that of another row"))
	}
	return s
}

func hashOf(parts ...string) uint64 {
	hash := fnv.New64a()
	_, _ = hash.Write([]byte(strings.Join(parts, "\x00")))
	return hash.Sum64()
}

// staged selects the sink's columns from the target, under their names in the temporary table.
func (s *statements) staged() string {
	list := make([]string, len(s.columns))
	for i, f := range s.columns {
		list[i] = fmt.Sprintf("%s AS c%d", quote(f.Name), i)
	}
	return strings.Join(list, ", ")
}

// eachKey formats each key column with its names in the target and in the temporary table, and joins the results.
func (s *statements) eachKey(format, separator string) string {
	list := make([]string, len(s.key))
	for i, k := range s.key {
		list[i] = fmt.Sprintf(format, quote(s.columns[k].Name), fmt.Sprint("c", k))
	}
	return strings.Join(list, separator)
}

// sameText compares two values byte by byte.
const sameText = `t.%s::text COLLATE "C" IS NOT DISTINCT FROM s.%s::text COLLATE "C"`

// sameKey is true if t and s have the same key, without NULLs. Strings that only the target considers equal, such as 'a' and 'A' in citext, differ.
func (s *statements) sameKey() string { return s.eachKey("t.%s = s.%s", " AND ") + s.sameSpelling() }

// sameNullKey is true if t and s have the same key, with at least one NULL. No index supports it, so it is kept apart from sameKey.
func (s *statements) sameNullKey() string {
	return "(" + s.eachKey("s.%[2]s IS NULL", " OR ") + ") AND (" + s.eachKey("t.%[1]s IS NULL", " OR ") + ") AND " + s.eachKey("t.%s IS NOT DISTINCT FROM s.%s", " AND ") + s.sameSpelling()
}

func (s *statements) sameSpelling() (conditions string) {
	for _, k := range s.key {
		if c := s.target.column(s.columns[k].Name); c.insensitive {
			conditions += " AND " + fmt.Sprintf(sameText, quote(c.name), fmt.Sprint("c", k))
		}
	}
	return conditions
}

// reject returns a statement that raises an error if a row of the target and a change meet a condition.
func (s *statements) reject(condition, code, message string) string {
	return "DO " + literal(fmt.Sprintf("BEGIN IF EXISTS (SELECT FROM %s t, %s s WHERE %s) THEN RAISE %s USING MESSAGE = %s; END IF; END",
		s.target.rows(), s.changes, condition, code, literal(message)))
}

// A commit with all rows collects their keys in this temporary table.
const seenTable = "pg_temp._millrace_seen"

func (s *statements) createSeen() string {
	return fmt.Sprintf("CREATE TEMPORARY TABLE %s ON COMMIT DROP AS SELECT %s FROM %s WITH NO DATA", seenTable, s.eachKey("%[2]s", ", "), s.changes)
}

func (s *statements) see() string {
	return fmt.Sprintf("INSERT INTO %s SELECT %s FROM %s", seenTable, s.eachKey("%[2]s", ", "), s.changes)
}

// unseen is true for the rows of the target that a commit with all rows lacks.
func (s *statements) unseen() string {
	return fmt.Sprintf("NOT EXISTS (SELECT FROM %s s WHERE %s) AND (%s OR NOT EXISTS (SELECT FROM %[1]s s WHERE %[4]s))",
		seenTable, s.sameKey(), s.eachKey("t.%[1]s IS NOT NULL", " AND "), s.sameNullKey())
}

// typesText distinguishes one set of a table's columns from another.
func (t *table) typesText() string {
	var b strings.Builder
	for _, c := range t.columns {
		b.WriteString(c.name + " " + c.typ + ",")
	}
	return b.String()
}
