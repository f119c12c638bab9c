package parser

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// copyParser parses the options of COPY.
type copyParser struct {
	*cursor.Cursor
	options *copyOptions
}

// copyOptions is which options were given.
type copyOptions struct {
	*syntax.Copy
	given                          map[string]bool
	delimiter, null, quote, escape *string
	pos                            int
}

// OptionList takes [WITH] (FORMAT csv, HEADER, ...), or the form of old: [WITH] CSV HEADER DELIMITER AS ','.
func (p copyParser) optionList() error {
	p.Accept("with")
	if !p.AcceptToken(token.Open) {
		for !p.Done() {
			if err := p.copyOption(false); err != nil {
				return err
			}
		}
		return nil
	}
	for {
		if err := p.copyOption(true); err != nil {
			return err
		}
		if p.AcceptToken(token.Close) {
			return p.Finish()
		}
		if err := p.Require(token.Comma, `"," or ")"`); err != nil {
			return err
		}
	}
}

// copyOption parses one option. A list has its own spelling of some: (FORMAT csv, FORCE_NULL (a)) for CSV FORCE NULL a.
func (p copyParser) copyOption(listed bool) error {
	at, word := p.Pos(), copyWord(p.Cursor, listed)
	bare := !listed && (word == "csv" || word == "binary") // the format alone
	name := word
	if bare {
		name = "format"
	}
	if p.options.given[name] {
		return p.Src.Fail(at, syntax.StateSyntax, "", "conflicting or redundant options: %s is specified more than once", strings.ToUpper(name))
	}
	if word != "" {
		p.options.given[name] = true
	}
	switch {
	case bare:
		p.options.Format = syntax.CopyFormat(word)
		p.Index++
		return nil
	case word == "format" && listed:
		return p.copyFormat()
	case word == "header":
		p.Index++
		return p.copyHeader(listed)
	case word == "delimiter" || word == "delimiters":
		return copyText(p.Cursor, &p.options.delimiter)
	case word == "null":
		return copyText(p.Cursor, &p.options.null)
	case word == "quote":
		return copyText(p.Cursor, &p.options.quote)
	case word == "escape":
		return copyText(p.Cursor, &p.options.escape)
	case word == "encoding":
		var name *string
		err := copyText(p.Cursor, &name)
		p.options.Encoding = *name
		return err
	case word == "force_null":
		return copyColumns(p.Cursor, &p.options.ForceNull, listed, false)
	case word == "force_not_null":
		return copyColumns(p.Cursor, &p.options.ForceNotNull, listed, false)
	case word == "force_quote":
		return copyColumns(p.Cursor, &p.options.ForceQuote, listed, true)
	case word == "freeze":
		p.Src.NoteIgnored(at, syntax.StateNotice, "FREEZE", "rows need no freezing")
		p.Index++
		_, err := copyBoolean(p.Cursor, listed, "freeze requires a Boolean value")
		return err
	case word == "where" && !listed:
		return p.Src.Unsupported(at, "copy the rows into another table, then filter them with INSERT ... SELECT ... WHERE", "WHERE in COPY is not supported")
	case word != "" || p.Is(token.Name):
		return p.Src.Fail(at, syntax.StateSyntax, "", "option %q not recognized", strings.ToLower(p.Text(p.Index)))
	}
	return p.Expected("an option of COPY")
}

// copyWord returns the option's name as a list has it, and stays at its last word: FORCE NOT NULL is force_not_null.
func copyWord(c *cursor.Cursor, listed bool) string {
	word := c.Peek()
	if listed && word == "" && c.Is(token.Name) {
		return syntax.Identifier(c.Text(c.Index))
	}
	if listed || word != "force" {
		return word
	}
	c.Index++
	for _, w := range []string{"not", "null", "quote"} {
		if c.Accept(w) {
			word += "_" + w
		}
	}
	c.Index--
	return word
}

func (p copyParser) copyFormat() error {
	p.Index++
	at := p.Index
	name, err := clause.Value(p.Cursor)
	if p.options.Format = syntax.CopyFormat(name); err != nil || p.options.Format != syntax.CopyText && p.options.Format != syntax.CopyCSV && p.options.Format != syntax.CopyBinary {
		p.Index = at
		return p.Expected("text, csv or binary")
	}
	return nil
}

// copyText parses [AS] 'text'.
func copyText(c *cursor.Cursor, to **string) error {
	c.Index++
	c.Accept("as")
	v, err := clause.Value(c)
	*to = &v
	return err
}

// hasValue tells whether the option in a list that was just named has a value.
func hasValue(c *cursor.Cursor, listed bool) bool {
	return listed && !c.Done() && c.Tokens[c.Index].Kind != token.Comma && c.Tokens[c.Index].Kind != token.Close
}

// copyBoolean parses true, false, on, off, 1, 0 or nothing, which is true.
func copyBoolean(c *cursor.Cursor, listed bool, otherwise string) (bool, error) {
	if !hasValue(c, listed) {
		return true, nil
	}
	at := c.Pos()
	v, err := clause.Value(c)
	if err != nil {
		return false, err
	}
	switch syntax.LowerASCII(v) {
	case "true", "on", "1":
		return true, nil
	case "false", "off", "0":
		return false, nil
	}
	return false, c.Src.Fail(at, syntax.StateSyntax, "", "%s", otherwise)
}

func (p copyParser) copyHeader(listed bool) (err error) {
	if hasValue(p.Cursor, listed) && (p.Peek() == "match" || syntax.LowerASCII(strings.Trim(p.Text(p.Index), `'"`)) == "match") {
		p.Index++
		p.options.Header, p.options.HeaderMatch = true, true
		return nil
	}
	p.options.Header, err = copyBoolean(p.Cursor, listed, `header requires a Boolean value or "match"`)
	return err
}

// copyColumns parses the columns of FORCE_NULL and its like, in parentheses within a list.
func copyColumns(c *cursor.Cursor, to *[]string, listed, all bool) error {
	c.Index++
	if all && !c.Done() && c.Text(c.Index) == "*" {
		c.Index++
		*to = []string{"*"}
		return nil
	}
	if listed {
		if err := c.Require(token.Open, `"("`); err != nil {
			return err
		}
	}
	for {
		name, _, err := c.Name("a column")
		if err != nil {
			return err
		}
		*to = append(*to, name)
		if !c.AcceptToken(token.Comma) {
			break
		}
	}
	if listed {
		return c.Require(token.Close, `")"`)
	}
	return nil
}

// fill puts the format's defaults where no option was given, and refuses what PostgreSQL refuses.
func (o *copyOptions) fill(c *cursor.Cursor) error {
	fail := func(state, format string, args ...any) error { return c.Src.Fail(o.pos, state, "", format, args...) }
	o.Delimiter, o.Null, o.Quote, o.Escape = '\t', `\N`, '"', '"'
	if o.Format == syntax.CopyCSV {
		o.Delimiter, o.Null = ',', ""
	}
	if o.Format == syntax.CopyBinary {
		for _, name := range []string{"delimiter", "delimiters", "null", "header"} {
			if o.given[name] && (name != "header" || o.Header) {
				return fail(syntax.StateSyntax, "cannot specify %s in BINARY mode", strings.ToUpper(strings.TrimSuffix(name, "s")))
			}
		}
	}
	for _, name := range []string{"quote", "escape", "force_quote", "force_not_null", "force_null"} {
		switch plain := strings.ReplaceAll(name, "_", " "); {
		case o.given[name] && o.Format != syntax.CopyCSV:
			return fail(syntax.StateUnsupported, "COPY %s available only in CSV mode", plain)
		case o.given[name] && name == "force_quote" && o.From:
			return fail(syntax.StateUnsupported, "COPY force quote only available using COPY TO")
		case o.given[name] && strings.HasSuffix(name, "null") && !o.From:
			return fail(syntax.StateUnsupported, "COPY %s only available using COPY FROM", plain)
		}
	}
	if o.HeaderMatch && !o.From {
		return fail(syntax.StateUnsupported, `cannot use "match" with HEADER in COPY TO`)
	}
	if err := o.marks(fail); err != nil {
		return err
	}
	for name, columns := range map[string][]string{"FORCE_NULL": o.ForceNull, "FORCE_NOT_NULL": o.ForceNotNull, "FORCE_QUOTE": o.ForceQuote} {
		for _, column := range columns {
			if o.Columns != nil && column != "*" && !slices.Contains(o.Columns, column) {
				return fail("42P10", "%s column %q not referenced by COPY", name, column)
			}
		}
	}
	return nil
}

// marks sets the characters that separate and quote, and the text of NULL.
func (o *copyOptions) marks(fail func(state, format string, args ...any) error) error {
	if o.quote != nil && o.escape == nil {
		o.escape = o.quote
	}
	for _, m := range []struct {
		name  string
		given *string
		to    *byte
	}{{"delimiter", o.delimiter, &o.Delimiter}, {"quote", o.quote, &o.Quote}, {"escape", o.escape, &o.Escape}} {
		if m.given == nil {
			continue
		}
		if len(*m.given) != 1 {
			return fail(syntax.StateUnsupported, "COPY %s must be a single one-byte character", m.name)
		}
		*m.to = (*m.given)[0]
	}
	if o.null != nil {
		o.Null = *o.null
	}
	switch {
	case o.Format == syntax.CopyBinary:
		return nil
	case o.Delimiter == '\n' || o.Delimiter == '\r':
		return fail(syntax.StateParameter, "COPY delimiter cannot be newline or carriage return")
	case strings.ContainsAny(o.Null, "\r\n"):
		return fail(syntax.StateParameter, "COPY null representation cannot use newline or carriage return")
	case o.Format == syntax.CopyText && strings.IndexByte(`\.abcdefghijklmnopqrstuvwxyz0123456789`, o.Delimiter) >= 0:
		return fail(syntax.StateParameter, "COPY delimiter cannot be %q", string(o.Delimiter))
	case o.Format == syntax.CopyCSV && o.Delimiter == o.Quote:
		return fail(syntax.StateParameter, "COPY delimiter and quote must be different")
	case strings.IndexByte(o.Null, o.Delimiter) >= 0:
		return fail(syntax.StateUnsupported, "COPY delimiter must not appear in the NULL specification")
	case o.Format == syntax.CopyCSV && strings.IndexByte(o.Null, o.Quote) >= 0:
		return fail(syntax.StateUnsupported, "CSV quote character must not appear in the NULL specification")
	}
	return nil
}
