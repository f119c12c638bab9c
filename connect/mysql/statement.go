package mysql

import "strings"

// effect is what a statement in the log does to a table besides changing rows, which the log tells one by one.
type effect int

const (
	nothing   effect = iota
	truncated        // all rows have gone
	altered          // its columns may be others
	replaced         // there is none, or another one of its name, or rows came or went unseen
	unlogged         // the statement changed rows, and they aren't in the log
)

// effectOf reads a statement as far as it needs to. database is the one that names without a database are in; ours tells whether a table is the captured one.
func effectOf(statement, database string, ours func(database, table string) bool) effect {
	t := &tokens{rest: statement}
	name := func() (db, table string) {
		table = t.next().text
		if db = database; t.peek().is(".") {
			t.next()
			db, table = table, t.next().text
		}
		return db, table
	}
	switch t.next().word() {
	case "TRUNCATE":
		t.skip("TABLE")
		if ours(name()) {
			return truncated
		}
	case "DROP":
		switch t.next().word() {
		case "DATABASE", "SCHEMA":
			t.skip("IF", "EXISTS")
			if db := t.next().text; ours(db, "") {
				return replaced
			}
		case "TABLE", "TABLES": // and not TEMPORARY
			for t.skip("IF", "EXISTS"); ; {
				if ours(name()) {
					return replaced
				}
				if !t.next().is(",") {
					break
				}
			}
		}
	case "CREATE": // where there is a table already, IF NOT EXISTS stands here too, and nothing happens
		if t.skip("OR", "REPLACE") && t.next().word() == "TABLE" {
			if t.skip("IF", "NOT", "EXISTS"); ours(name()) {
				return replaced
			}
		}
	case "RENAME":
		return renames(t, name, ours)
	case "ALTER":
		return alters(t, name, ours)
	case "INSERT", "UPDATE", "DELETE", "REPLACE", "LOAD", "WITH":
		for !t.peek().end() {
			if t.peek().isText() {
				t.next()
			} else if ours(name()) {
				return unlogged
			}
		}
	}
	return nothing
}

// renames follows RENAME TABLE. The tools that alter large tables without locking them fill another table with the same rows, and put it in the table's place.
func renames(t *tokens, name func() (string, string), ours func(database, table string) bool) (out effect) {
	if w := t.next().word(); w != "TABLE" && w != "TABLES" {
		return nothing
	}
	for {
		t.skip("IF", "EXISTS")
		db, from := name()
		for !t.peek().end() && t.next().word() != "TO" { // WAIT n
		}
		toDB, to := name()
		switch {
		case ours(toDB, to) && toDB == db && (from == "_"+to+"_gho" || from == "_"+to+"_new"): // of gh-ost and pt-online-schema-change
			out = altered
		case ours(toDB, to), ours(db, from):
			out = replaced
		}
		if !t.next().is(",") {
			return out
		}
	}
}

func alters(t *tokens, name func() (string, string), ours func(database, table string) bool) effect {
	for t.skip("ONLINE") || t.skip("IGNORE") {
	}
	if t.next().word() != "TABLE" {
		return nothing
	}
	t.skip("IF", "EXISTS")
	is := ours(name())
	for before := ""; !t.peek().end(); {
		w := t.next().word()
		switch {
		case before == "RENAME" && w != "COLUMN" && w != "INDEX" && w != "KEY":
			if w == "TO" || w == "AS" || w == "=" {
				if ours(name()) || is {
					return replaced
				}
			} else if is { // RENAME name
				return replaced
			}
		case is && (w == "PARTITION" || w == "TABLESPACE") && (before == "DROP" || before == "TRUNCATE" || before == "EXCHANGE" || before == "DISCARD" || before == "IMPORT"):
			return replaced
		}
		before = w
	}
	if is {
		return altered
	}
	return nothing
}

// token is a word, a name or text in quotes, or a sign.
type token struct {
	text  string
	quote byte // 0: none
}

func (t token) end() bool           { return t.text == "" && t.quote == 0 }
func (t token) is(sign string) bool { return t.text == sign && t.quote == 0 }
func (t token) isText() bool        { return t.quote != 0 && t.quote != '`' }

// word returns a keyword in upper case; what is in quotes is none.
func (t token) word() string {
	if t.quote != 0 {
		return ""
	}
	return strings.ToUpper(t.text)
}

// tokens reads a statement's text. What stands in /*! */ and /*M! */ is part of it.
type tokens struct{ rest string }

func (t *tokens) peek() token {
	saved := t.rest
	out := t.next()
	t.rest = saved
	return out
}

// skip passes words, if all of them are next.
func (t *tokens) skip(words ...string) bool {
	saved := t.rest
	for _, w := range words {
		if t.next().word() != w {
			t.rest = saved
			return false
		}
	}
	return true
}

func (t *tokens) next() token {
	t.blanks()
	if t.rest == "" {
		return token{}
	}
	switch c := t.rest[0]; {
	case c == '`' || c == '"' || c == '\'':
		return t.quoted(c)
	case isName(c):
		n := 1
		for n < len(t.rest) && isName(t.rest[n]) {
			n++
		}
		out := t.rest[:n]
		t.rest = t.rest[n:]
		return token{text: out}
	default:
		t.rest = t.rest[1:]
		return token{text: string(rune(c))}
	}
}

func isName(c byte) bool {
	return c == '_' || c == '$' || c >= '0' && c <= '9' || c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= 0x80
}

func (t *tokens) quoted(quote byte) token {
	var b strings.Builder
	i := 1
	for ; i < len(t.rest); i++ {
		c := t.rest[i]
		if c == '\\' && quote != '`' && i+1 < len(t.rest) {
			i++
		} else if c == quote {
			if i+1 >= len(t.rest) || t.rest[i+1] != quote {
				break
			}
			i++
		}
		b.WriteByte(t.rest[i])
	}
	t.rest = t.rest[min(i+1, len(t.rest)):]
	return token{b.String(), quote}
}

// blanks passes white space and comments.
func (t *tokens) blanks() {
	for {
		t.rest = strings.TrimLeft(t.rest, " \t\r\n\f\v;")
		switch {
		case strings.HasPrefix(t.rest, "/*!"), strings.HasPrefix(t.rest, "/*M!"):
			t.rest = strings.TrimLeft(t.rest[strings.IndexByte(t.rest, '!')+1:], "0123456789")
		case strings.HasPrefix(t.rest, "*/"):
			t.rest = t.rest[2:]
		case strings.HasPrefix(t.rest, "/*"):
			_, t.rest, _ = strings.Cut(t.rest[2:], "*/")
		case strings.HasPrefix(t.rest, "-- "), strings.HasPrefix(t.rest, "#"):
			_, t.rest, _ = strings.Cut(t.rest, "\n")
		default:
			return
		}
	}
}
