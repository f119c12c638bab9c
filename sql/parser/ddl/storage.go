package ddl

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// What PostgreSQL's statements say of how it lays out files, and of collations that compare as everything does here, changes no answer. pg_dump, pgAdmin and
// pgbench write it into each script, where nobody thinks of taking it out, so that it is passed over.

// storageParameters are those of WITH (...) and SET (...); besides there are autovacuum_... and toast....
var storageParameters = []string{
	"fillfactor", "oids", "parallel_workers", "toast_tuple_target", "user_catalog_table", "vacuum_truncate", "vacuum_index_cleanup", "log_autovacuum_min_duration",
	"deduplicate_items", "fastupdate", "n_distinct", "n_distinct_inherited",
}

// storageSpaces are names that stand before the dot of storage parameters. TimescaleDB's make a hypertable or a continuous aggregate, which every table and every
// materialized view here does as well.
var storageSpaces = []string{"toast", "timescaledb", "tsdb"}

// passStorage takes such clauses out of CREATE TABLE, MATERIALIZED VIEW and INDEX, and of ALTER TABLE, up to the query of CREATE ... AS.
func passStorage(c *cursor.Cursor) {
	of := slices.IndexFunc([]string{c.Word(1), c.Word(2)}, func(w string) bool { return w == "table" || w == "index" || w == "materialized" })
	if of < 0 || c.Word(0) != "create" && c.Word(0) != "alter" {
		return
	}
	kept, depth := make([]token.Token, 0, len(c.Tokens)), 0
	for i := 0; i < len(c.Tokens); i++ {
		if depth == 0 && c.Word(i) == "as" {
			kept = append(kept, c.Tokens[i:]...)
			break
		}
		if n := storageClause(c, i, depth); n > 0 {
			if c.Word(i) != "collate" && c.Word(i) != "without" { // these two state what holds anyway
				ignoreStorage(c, i, i+n)
			}
			i += n - 1
			continue
		}
		depth += c.Tokens[i].Depth()
		kept = append(kept, c.Tokens[i])
	}
	c.Tokens = kept
}

// storageClause returns how many tokens from i on are such a clause; 0: it is none.
func storageClause(c *cursor.Cursor, i, depth int) int {
	at := func(words ...string) bool { return c.HasWords(i, words) }
	behind := depth == 0 && i > 2 && c.Word(0) == "create" // the columns; ALTER TABLE has actions that begin so
	switch {
	case i == 1 && at("unlogged", "table"):
		return 1
	case at("using", "index", "tablespace"):
		return 4
	case behind && (at("tablespace") || at("using", "heap") || at("without", "oids")):
		return 2
	case at("with") && i+1 < len(c.Tokens) && c.Tokens[i+1].Kind == token.Open:
		if n := storageList(c, i+1); n > 0 {
			return 1 + n
		}
	case at("collate"):
		n := 2
		if c.Word(i+1) == "pg_catalog" {
			n = 4
		}
		if i+n <= len(c.Tokens) && slices.Contains([]string{"default", "C", "POSIX", "ucs_basic"}, syntax.Identifier(c.Text(i+n-1))) {
			return n
		}
	}
	return 0
}

// storageList returns how many tokens from i on are a list in parentheses of storage parameters alone, with their values or without; 0: it is none.
func storageList(c *cursor.Cursor, i int) int {
	if i >= len(c.Tokens) || c.Tokens[i].Kind != token.Open {
		return 0
	}
	for k := i + 1; k < len(c.Tokens); k++ {
		name := strings.ToLower(c.Text(k))
		if !slices.Contains(storageParameters, name) && !strings.HasPrefix(name, "autovacuum_") && !slices.Contains(storageSpaces, name) {
			return 0
		}
		for k++; k < len(c.Tokens) && c.Tokens[k].Kind != token.Comma; k++ {
			if c.Tokens[k].Kind == token.Close {
				return k - i + 1
			}
		}
	}
	return 0
}

// storageActions are the actions of ALTER TABLE that change nothing here, by their first words.
var storageActions = [][]string{
	{"set", "logged"}, {"set", "unlogged"}, {"set", "without"}, {"set", "tablespace"}, {"set", "access", "method"}, {"cluster", "on"}, {"replica", "identity"},
	{"disable", "trigger", "all"}, {"disable", "trigger", "user"}, {"enable", "trigger", "all"}, {"enable", "trigger", "user"},
	{"disable", "row", "level", "security"}, {"no", "force", "row", "level", "security"},
}

// isStorageAction tells whether the action of ALTER TABLE at token i is such a one.
func isStorageAction(c *cursor.Cursor, i int) bool {
	if (c.Word(i) == "set" || c.Word(i) == "reset") && storageList(c, i+1) > 0 || slices.ContainsFunc(storageActions, func(words []string) bool { return c.HasWords(i, words) }) {
		return true
	}
	if c.Word(i) != "alter" {
		return false
	}
	if i++; c.Word(i) == "column" {
		i++
	}
	i++ // the column's name
	return (c.Word(i) == "set" || c.Word(i) == "reset") && (storageList(c, i+1) > 0 || slices.Contains([]string{"statistics", "storage", "compression"}, c.Word(i+1)))
}

// storageAlter takes such actions from token c.i on out of ALTER TABLE; nil: others are left.
func (p alterParser) storageAlter() *syntax.Provided {
	kept, first := slices.Clone(p.Tokens[:p.Index]), p.Index
	for i := p.Index; i < len(p.Tokens); {
		end, depth := i, 0
		for ; end < len(p.Tokens) && (depth > 0 || p.Tokens[end].Kind != token.Comma); end++ {
			depth += p.Tokens[end].Depth()
		}
		if !isStorageAction(p.Cursor, i) {
			if len(kept) > first {
				kept = append(kept, p.Tokens[i-1]) // the comma
			}
			kept = append(kept, p.Tokens[i:end]...)
		} else {
			ignoreStorage(p.Cursor, i, end)
		}
		i = end + 1
	}
	if len(kept) == first && len(p.Tokens) > first {
		return &syntax.Provided{Base: p.Base(), Tag: "ALTER TABLE", Relations: []string{p.target.Name}, IfExists: p.target.IfExists}
	}
	p.Tokens = kept
	return nil
}

// ignoreStorage reports the tokens from first up to end as a clause without effect.
func ignoreStorage(c *cursor.Cursor, first, end int) {
	from := c.Tokens[first].From
	state, reason := syntax.StateNotice, "Millrace has no such setting"
	if c.HasWords(first, []string{"disable", "trigger", "all"}) {
		state, reason = syntax.StateWarning, "foreign keys are still checked"
	}
	// The statement may end before a clause that was removed from it.
	c.Src.NoteIgnored(c.Start(), state, syntax.Shorten(c.Src.Text[from:c.Tokens[min(end, len(c.Tokens))-1].To]), reason)
}
