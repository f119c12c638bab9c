package mysql

import (
	"slices"
	"strings"
)

// tableName is the name of an upstream table.
type tableName struct{ Database, Table string }

func (n tableName) String() string { return quote(n.Database) + "." + quote(n.Table) }

type effectKind int

const (
	truncated  effectKind = iota + 1
	altered               // the table's definition may have changed
	removed               // the table was dropped or renamed, or another table took its name
	bulkChange            // rows were added or removed by partition or tablespace
	written               // rows were changed, and the log has the statement instead of the rows
	called                // the name is that of a function, which may have changed any table
)

// effect is something that a logged statement does to a table without row events.
type effect struct {
	kind   effectKind
	table  tableName // without Table, all tables of the database
	change clauses   // of altered
	// columns restricts written: the effect applies only if the table has one of these columns. Nil means no restriction.
	columns []string
}

// clauses summarizes what an ALTER TABLE does to the existing rows. The resulting columns are read from the server's dictionary.
type clauses struct {
	dropped  []string
	renamed  [][2]string // old and new name
	modified []string
	added    []string // columns that are NULL in all existing rows
	filled   []string // added columns that may have a value in existing rows
	rewrite  string   // the reason why any row may have changed
}

// effectsOf analyzes a statement from the binary log. Unqualified names belong to the given database.
func effectsOf(t tokens, database string) []effect {
	if t.skip("SET", "STATEMENT") { // MariaDB logs this prefix
		t.until("FOR")
	}
	whole := t
	t.skip("ANALYZE") // in MariaDB, it executes a DML statement
	verb := t.next().word()
	if verb == "WITH" {
		_, verb = t.until("UPDATE", "DELETE", "SELECT")
	}
	switch verb {
	case "TRUNCATE":
		t.skip("TABLE")
		return []effect{{kind: truncated, table: t.table(database)}}
	case "DROP":
		return dropEffects(t, database)
	case "CREATE":
		return createEffects(t, database)
	case "RENAME":
		return renameEffects(t, database)
	case "ALTER":
		return alterEffects(t, database)
	case "INSERT", "REPLACE", "LOAD", "UPDATE", "DELETE", "SELECT", "DO":
		return append(writeEffects(verb, t, database), callEffects(whole, database)...)
	}
	return nil
}

func dropEffects(t tokens, database string) (effects []effect) {
	switch t.next().word() {
	case "DATABASE", "SCHEMA":
		t.skip("IF", "EXISTS")
		return []effect{{kind: removed, table: tableName{Database: t.next().text}}}
	case "INDEX":
		t.until("ON")
		return []effect{{kind: altered, table: t.table(database)}}
	case "TABLE", "TABLES":
		t.skip("IF", "EXISTS")
		for _, part := range t.list() {
			effects = append(effects, effect{kind: removed, table: part.table(database)})
		}
	}
	return effects
}

func createEffects(t tokens, database string) []effect {
	replace := t.skip("OR", "REPLACE")
	switch t.next().word() {
	case "DATABASE", "SCHEMA":
		if replace {
			return []effect{{kind: removed, table: tableName{Database: t.next().text}}}
		}
	case "TABLE", "SEQUENCE":
		// IF NOT EXISTS is logged even if it does nothing. Any other CREATE of a captured name proves that the old table is gone.
		if !t.skip("IF", "NOT", "EXISTS") {
			return []effect{{kind: removed, table: t.table(database)}}
		}
	}
	return nil
}

func renameEffects(t tokens, database string) (effects []effect) {
	if !t.skip("TABLE") && !t.skip("TABLES") {
		return nil
	}
	t.skip("IF", "EXISTS")
	for _, part := range t.list() {
		from := part.table(database)
		part.until("TO")
		to := part.table(database)
		source := slices.IndexFunc(effects, func(e effect) bool { return e.table == to })
		if source >= 0 && isShadowTable(from, to) {
			effects[source] = effect{kind: altered, table: to, change: clauses{rewrite: "an online schema change replaced the table"}}
			effects = append(effects, effect{kind: removed, table: from})
		} else {
			effects = append(effects, effect{kind: removed, table: from}, effect{kind: removed, table: to})
		}
	}
	return effects
}

// isShadowTable recognizes the copies with which gh-ost and pt-online-schema-change replace a table.
func isShadowTable(shadow, table tableName) bool {
	name := strings.TrimLeft(shadow.Table, "_")
	base := strings.TrimLeft(table.Table, "_")
	return shadow.Database == table.Database && name != shadow.Table && (name == base+"_gho" || name == base+"_new")
}

// writeEffects returns the targets of a DML statement, but not the tables that it only reads.
func writeEffects(verb string, t tokens, database string) (effects []effect) {
	t.skipAny("LOW_PRIORITY", "HIGH_PRIORITY", "DELAYED", "QUICK", "IGNORE")
	switch verb {
	case "INSERT", "REPLACE":
		t.skip("INTO")
		return []effect{{kind: written, table: t.table(database)}}
	case "LOAD":
		t.find("INTO", "TABLE")
		return []effect{{kind: written, table: t.table(database)}}
	case "UPDATE":
		references, _ := t.until("SET")
		assignments, _ := t.until("WHERE", "ORDER", "LIMIT")
		return updateEffects(tableReferences(references, database, 0), assignments)
	case "DELETE":
		t.skip("HISTORY")
		separator := "FROM"
		if t.skip("FROM") {
			separator = "USING"
		}
		targets, found := t.until(separator, "WHERE", "ORDER", "LIMIT", "RETURNING")
		if found != separator {
			return []effect{{kind: written, table: targets.table(database)}}
		}
		from, _ := t.until("WHERE")
		references := tableReferences(from, database, 0)
		for _, part := range targets.list() {
			path := namePath(part)
			for _, r := range references {
				if len(path) > 0 && strings.EqualFold(r.alias, path[len(path)-1]) {
					effects = append(effects, effect{kind: written, table: r.table})
				}
			}
		}
	}
	return effects
}

func updateEffects(references []reference, assignments tokens) (effects []effect) {
	if len(references) == 1 {
		return []effect{{kind: written, table: references[0].table}}
	}
	var aliases, unqualified []string
	for _, assignment := range assignments.list() {
		if path := namePath(assignment); len(path) == 1 {
			unqualified = append(unqualified, path[0])
		} else if len(path) > 1 {
			aliases = append(aliases, path[len(path)-2])
		}
	}
	for _, r := range references {
		if containsFold(aliases, r.alias) {
			effects = append(effects, effect{kind: written, table: r.table})
		} else if unqualified != nil {
			effects = append(effects, effect{kind: written, table: r.table, columns: unqualified})
		}
	}
	return effects
}

// namePath returns the parts of a leading dotted name, without a final "*".
func namePath(t tokens) (path []string) {
	for t.peek().isName() {
		if path = append(path, t.next().text); !t.skip(".") {
			break
		}
	}
	return path
}

type reference struct {
	table tableName
	alias string
}

// maxJoinDepth bounds the recursion for nested joins. The servers allow only 61 tables in a join.
const maxJoinDepth = 64

// tableReferences returns the tables of a FROM clause. Derived tables cannot be written, so they are skipped.
func tableReferences(t tokens, database string, depth int) (references []reference) {
	for more := depth < maxJoinDepth; more; {
		part, delimiter := t.until(",", "JOIN", "STRAIGHT_JOIN")
		more = delimiter != ""
		part.skip("{", "OJ")
		if part.skip("(") {
			if inner, _ := part.until(")"); !inner.skip("SELECT") && !inner.skip("WITH") {
				references = append(references, tableReferences(inner, database, depth+1)...)
			}
			continue
		}
		r := reference{table: part.table(database)}
		if part.skip("PARTITION") {
			part.names()
		}
		part.skip("AS")
		r.alias = r.table.Table
		if alias := part.next(); alias.isName() && !slices.Contains(wordsAfterTable, alias.word()) {
			r.alias = alias.text
		}
		references = append(references, r)
	}
	return references
}

var wordsAfterTable = []string{"ON", "USING", "INNER", "CROSS", "LEFT", "RIGHT", "NATURAL", "USE", "IGNORE", "FORCE", "FOR"}

// maxCalls bounds the distinct function names that are taken from one statement.
const maxCalls = 100

// callEffects returns every name that precedes a parenthesis. Only the server's dictionary can tell which of them are stored functions.
func callEffects(t tokens, database string) (effects []effect) {
	for next := t.peek(); !next.end() && len(effects) < maxCalls; next = t.peek() {
		if !next.isName() {
			t.next()
		} else if name := t.table(database); t.skip("(") && !slices.ContainsFunc(effects, func(e effect) bool { return e.table == name }) {
			effects = append(effects, effect{kind: called, table: name})
		}
	}
	return effects
}

func containsFold(names []string, name string) bool {
	return slices.ContainsFunc(names, func(n string) bool { return strings.EqualFold(n, name) })
}
