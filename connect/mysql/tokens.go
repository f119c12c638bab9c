package mysql

import "strings"

// token is a word, a quoted name or string, or one punctuation character.
type token struct {
	text  string
	quote byte // 0 if the token is not quoted
}

func (t token) end() bool           { return t.text == "" && t.quote == 0 }
func (t token) is(sign string) bool { return t.text == sign && t.quote == 0 }

// isName reports whether the token can be an identifier. Double quotes delimit one under ANSI_QUOTES.
func (t token) isName() bool {
	return t.quote == '`' || t.quote == '"' || t.quote == 0 && t.text != "" && isNameByte(t.text[0])
}

// word returns an unquoted token in upper case, and "" for a quoted one.
func (t token) word() string {
	if t.quote != 0 {
		return ""
	}
	return strings.ToUpper(t.text)
}

// Bits of sql_mode that affect tokens.
const (
	modeANSIQuotes         = 1 << 2
	modeNoBackslashEscapes = 1 << 20
)

// tokens splits SQL text. The contents of executable comments, /*! */ and /*M! */, are part of the text.
type tokens struct {
	rest string
	mode uint64 // sql_mode
}

func (t *tokens) peek() token {
	ahead := *t
	return ahead.next()
}

// skip consumes the given words or punctuation if all of them come next.
func (t *tokens) skip(words ...string) bool {
	ahead := *t
	for _, w := range words {
		if ahead.next().word() != w {
			return false
		}
	}
	*t = ahead
	return true
}

// skipAny consumes any sequence of the given words.
func (t *tokens) skipAny(words ...string) {
	for i := 0; i < len(words); i++ {
		if t.skip(words[i]) {
			i = -1
		}
	}
}

// find consumes tokens up to and including the given sequence of words, and reports whether it occurs.
func (t *tokens) find(words ...string) bool {
	for !t.skip(words...) {
		if t.next().end() {
			return false
		}
	}
	return true
}

// contains reports whether a sequence of words occurs in the rest, without consuming it.
func (t tokens) contains(words ...string) bool { return t.find(words...) }

// until consumes and returns the text before the first of the given words or punctuation outside parentheses. It also consumes that delimiter, and returns
// it; at the end of the text the delimiter is "".
func (t *tokens) until(delimiters ...string) (part tokens, delimiter string) {
	part = *t
	for depth := 0; ; {
		before := len(t.rest)
		next := t.next()
		if next.end() {
			return part, ""
		}
		for _, d := range delimiters {
			if depth == 0 && next.quote == 0 && strings.EqualFold(next.text, d) {
				part.rest = part.rest[:len(part.rest)-before]
				return part, d
			}
		}
		switch {
		case next.is("("):
			depth++
		case next.is(")"):
			depth = max(0, depth-1)
		case next.is("."): // a reserved word after a period is a name
			if t.peek().isName() {
				t.next()
			}
		}
	}
}

// list splits the rest at the commas outside parentheses.
func (t tokens) list() (parts []tokens) {
	for more := true; more; {
		part, delimiter := t.until(",")
		parts, more = append(parts, part), delimiter != ""
	}
	return parts
}

// table consumes a name that may be qualified with a database.
func (t *tokens) table(database string) tableName {
	t.skip(".") // ODBC's ".table"
	name := tableName{database, t.next().text}
	if t.skip(".") {
		name = tableName{name.Table, t.next().text}
	}
	return name
}

// names consumes a parenthesized list of names.
func (t *tokens) names() (names []string) {
	if !t.skip("(") {
		return nil
	}
	inner, _ := t.until(")")
	for _, part := range inner.list() {
		names = append(names, part.next().text)
	}
	return names
}

func (t *tokens) next() token {
	t.skipSpace()
	if t.rest == "" {
		return token{}
	}
	n := 1
	switch c := t.rest[0]; {
	case c == '`' || c == '"' || c == '\'':
		return t.quoted(c)
	case isNameByte(c):
		for n < len(t.rest) && isNameByte(t.rest[n]) {
			n++
		}
	}
	next := token{text: t.rest[:n]}
	t.rest = t.rest[n:]
	return next
}

func isNameByte(c byte) bool {
	return c == '_' || c == '$' || c >= '0' && c <= '9' || c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= 0x80
}

func (t *tokens) quoted(quote byte) token {
	escapes := t.mode&modeNoBackslashEscapes == 0 && (quote == '\'' || quote == '"' && t.mode&modeANSIQuotes == 0)
	var b strings.Builder
	i := 1
	for ; i < len(t.rest); i++ {
		c := t.rest[i]
		if c == '\\' && escapes && i+1 < len(t.rest) {
			i++
			c = t.rest[i]
			if k := strings.IndexByte("0bnrtZ", c); k >= 0 {
				c = "\x00\b\n\r\t\x1a"[k]
			}
		} else if c == quote {
			if i+1 >= len(t.rest) || t.rest[i+1] != quote {
				break
			}
			i++
		}
		b.WriteByte(c)
	}
	t.rest = t.rest[min(i+1, len(t.rest)):]
	return token{b.String(), quote}
}

// skipSpace consumes white space and comments.
func (t *tokens) skipSpace() {
	for {
		t.rest = strings.TrimLeft(t.rest, " \t\r\n\f\v;")
		switch {
		case strings.HasPrefix(t.rest, "/*!"), strings.HasPrefix(t.rest, "/*M!"):
			t.rest = strings.TrimLeft(t.rest[strings.IndexByte(t.rest, '!')+1:], "0123456789")
		case strings.HasPrefix(t.rest, "*/") && !strings.HasPrefix(t.rest, "*/*"):
			t.rest = t.rest[2:]
		case strings.HasPrefix(t.rest, "/*"):
			_, t.rest, _ = strings.Cut(t.rest[2:], "*/")
		case strings.HasPrefix(t.rest, "--") && (len(t.rest) == 2 || t.rest[2] <= ' '), strings.HasPrefix(t.rest, "#"):
			_, t.rest, _ = strings.Cut(t.rest, "\n")
		default:
			return
		}
	}
}
