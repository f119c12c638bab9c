package mysql

import (
	"slices"
	"strings"
)

// alterEffects analyzes the rest of an ALTER statement.
func alterEffects(t tokens, database string) []effect {
	t.skip("ONLINE")
	var c clauses
	if t.skip("IGNORE") {
		c.rewrite = "ALTER IGNORE TABLE may have deleted rows"
	}
	if !t.skip("TABLE") {
		return nil
	}
	t.skip("IF", "EXISTS")
	table := t.table(database)
	if t.skip("WAIT") {
		t.next()
	}
	t.skip("NOWAIT")
	if t.contains("REORGANIZE", "PARTITION") && t.contains("VALUES", "IN") {
		c.rewrite = "reorganizing LIST partitions may have deleted rows"
	}
	relevant := c.rewrite != ""
	for _, clause := range t.list() {
		if effects := wholeTableEffects(clause, table, database); effects != nil {
			return effects
		}
		relevant = c.add(clause) || relevant
	}
	if !relevant {
		return nil
	}
	return []effect{{kind: altered, table: table, change: c}}
}

// wholeTableEffects returns the effects of a clause that renames the table or moves rows in bulk, and nil for any other clause.
func wholeTableEffects(t tokens, table tableName, database string) []effect {
	verb, object := t.next().word(), t.peek().word()
	bulk := []effect{{kind: bulkChange, table: table}}
	switch {
	case verb == "RENAME" && object != "COLUMN" && object != "INDEX" && object != "KEY":
		t.skipAny("TO", "AS", "=")
		if to := t.table(database); to != table {
			return []effect{{kind: removed, table: table}, {kind: removed, table: to}}
		}
	case verb == "EXCHANGE":
		t.find("WITH", "TABLE")
		return append(bulk, effect{kind: bulkChange, table: t.table(database)})
	case verb == "CONVERT" && t.skip("TABLE"):
		return append(bulk, effect{kind: removed, table: t.table(database)})
	case object == "PARTITION" || object == "TABLESPACE" && verb != "DROP":
		if slices.Contains([]string{"DROP", "TRUNCATE", "DISCARD", "IMPORT", "CONVERT"}, verb) {
			return bulk
		}
	}
	return nil
}

// add records one clause. It returns false if the clause certainly changes neither the rows nor the parts of the definition that a capture uses.
func (c *clauses) add(t tokens) bool {
	verb := t.next().word()
	isColumn := t.skip("COLUMN")
	t.skipAny("IF", "NOT", "EXISTS")
	object := t.peek().word()
	switch verb {
	case "ADD":
		switch {
		case isColumn:
		case slices.Contains([]string{"INDEX", "KEY", "SPATIAL", "FULLTEXT", "PARTITION"}, object):
			return false
		case slices.Contains([]string{"CONSTRAINT", "PRIMARY", "UNIQUE", "FOREIGN", "CHECK"}, object), t.skip("SYSTEM", "VERSIONING"), t.skip("PERIOD", "FOR"):
			return true
		}
		if t.skip("(") {
			t, _ = t.until(")")
		}
		for _, column := range t.list() {
			c.addColumn(column)
		}
	case "DROP":
		if isColumn || !slices.Contains([]string{"INDEX", "KEY", "PRIMARY", "FOREIGN", "CHECK", "CONSTRAINT"}, object) &&
			!t.skip("SYSTEM", "VERSIONING") && !t.skip("PERIOD", "FOR") {
			c.dropped = append(c.dropped, t.next().text)
		}
	case "MODIFY":
		c.modified = append(c.modified, t.next().text)
	case "CHANGE", "RENAME":
		if verb == "RENAME" && !isColumn {
			return false
		}
		from := t.next().text
		t.skip("TO")
		if to := t.next().text; !strings.EqualFold(from, to) {
			c.renamed = append(c.renamed, [2]string{from, to})
		}
		c.modified = append(c.modified, from)
	case "CONVERT":
		c.modified = append(c.modified, "")
	case "ALGORITHM", "LOCK", "COMMENT", "AUTO_INCREMENT", "ENABLE", "DISABLE", "ANALYZE", "CHECK", "OPTIMIZE", "REBUILD", "COALESCE", "REMOVE", "PARTITION", "REORGANIZE":
		return t.contains("ENGINE") // table options need no commas between them
	}
	return true
}

func (c *clauses) addColumn(t tokens) {
	name := t.next().text
	filled := t.contains("NOT", "NULL")
	for next := t.next(); !next.end(); next = t.next() {
		switch next.word() {
		case "AS", "AUTO_INCREMENT", "SERIAL", "KEY":
			filled = true
		case "DEFAULT":
			filled = filled || !t.skip("NULL")
		}
	}
	if filled {
		c.filled = append(c.filled, name)
	} else {
		c.added = append(c.added, name)
	}
}
