package syntax

import (
	"slices"
	"strings"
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
func (c *cursor) passStorage() {
	of := slices.IndexFunc([]string{c.word(1), c.word(2)}, func(w string) bool { return w == "table" || w == "index" || w == "materialized" })
	if of < 0 || c.word(0) != "create" && c.word(0) != "alter" {
		return
	}
	kept, depth := make([]token, 0, len(c.tokens)), 0
	for i := 0; i < len(c.tokens); i++ {
		if depth == 0 && c.word(i) == "as" {
			kept = append(kept, c.tokens[i:]...)
			break
		}
		if n := c.storage(i, depth); n > 0 {
			if c.word(i) != "collate" && c.word(i) != "without" { // these two state what holds anyway
				c.ignoreStorage(i, i+n)
			}
			i += n - 1
			continue
		}
		depth += c.tokens[i].depth()
		kept = append(kept, c.tokens[i])
	}
	c.tokens = kept
}

// storage returns how many tokens from i on are such a clause; 0: it is none.
func (c *cursor) storage(i, depth int) int {
	at := func(words ...string) bool { return c.words(i, words) }
	behind := depth == 0 && i > 2 && c.word(0) == "create" // the columns; ALTER TABLE has actions that begin so
	switch {
	case i == 1 && at("unlogged", "table"):
		return 1
	case at("using", "index", "tablespace"):
		return 4
	case behind && (at("tablespace") || at("using", "heap") || at("without", "oids")):
		return 2
	case at("with") && i+1 < len(c.tokens) && c.tokens[i+1].tok == tokenOpen:
		if n := c.storageList(i + 1); n > 0 {
			return 1 + n
		}
	case at("collate"):
		n := 2
		if c.word(i+1) == "pg_catalog" {
			n = 4
		}
		if i+n <= len(c.tokens) && slices.Contains([]string{"default", "C", "POSIX", "ucs_basic"}, identifier(c.text(i+n-1))) {
			return n
		}
	}
	return 0
}

// storageList returns how many tokens from i on are a list in parentheses of storage parameters alone, with their values or without; 0: it is none.
func (c *cursor) storageList(i int) int {
	if i >= len(c.tokens) || c.tokens[i].tok != tokenOpen {
		return 0
	}
	for k := i + 1; k < len(c.tokens); k++ {
		name := strings.ToLower(c.text(k))
		if !slices.Contains(storageParameters, name) && !strings.HasPrefix(name, "autovacuum_") && !slices.Contains(storageSpaces, name) {
			return 0
		}
		for k++; k < len(c.tokens) && c.tokens[k].tok != tokenComma; k++ {
			if c.tokens[k].tok == tokenClose {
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
func (c *cursor) isStorageAction(i int) bool {
	if (c.word(i) == "set" || c.word(i) == "reset") && c.storageList(i+1) > 0 || slices.ContainsFunc(storageActions, func(words []string) bool { return c.words(i, words) }) {
		return true
	}
	if c.word(i) != "alter" {
		return false
	}
	if i++; c.word(i) == "column" {
		i++
	}
	i++ // the column's name
	return (c.word(i) == "set" || c.word(i) == "reset") && (c.storageList(i+1) > 0 || slices.Contains([]string{"statistics", "storage", "compression"}, c.word(i+1)))
}

// storageAlter takes such actions from token c.i on out of ALTER TABLE; nil: others are left.
func (c *cursor) storageAlter(r *Rename) *Provided {
	kept, first := slices.Clone(c.tokens[:c.i]), c.i
	for i := c.i; i < len(c.tokens); {
		end, depth := i, 0
		for ; end < len(c.tokens) && (depth > 0 || c.tokens[end].tok != tokenComma); end++ {
			depth += c.tokens[end].depth()
		}
		if !c.isStorageAction(i) {
			if len(kept) > first {
				kept = append(kept, c.tokens[i-1]) // the comma
			}
			kept = append(kept, c.tokens[i:end]...)
		} else {
			c.ignoreStorage(i, end)
		}
		i = end + 1
	}
	if len(kept) == first && len(c.tokens) > first {
		return &Provided{Base: c.base(), Tag: "ALTER TABLE", Relations: []string{r.Name}, IfExists: r.IfExists}
	}
	c.tokens = kept
	return nil
}

// ignoreStorage reports the tokens from first up to end as a clause without effect.
func (c *cursor) ignoreStorage(first, end int) {
	from := c.tokens[first].from
	state, reason := harmless, "Millrace has no such setting"
	if c.words(first, []string{"disable", "trigger", "all"}) {
		state, reason = misleading, "foreign keys are still checked"
	}
	// The statement may end before a clause that was removed from it.
	c.src.noEffect(c.tokens[0].from, state, shorten(c.src.Text[from:c.tokens[min(end, len(c.tokens))-1].to]), reason)
}
