package syntax

import (
	"slices"
	"strings"

	pgquery "github.com/pganalyze/pg_query_go/v6"
)

// copyOptions is which options were given.
type copyOptions struct {
	*Copy
	given                          map[string]bool
	delimiter, null, quote, escape *string
	pos                            int
}

// copyOptions takes [WITH] (FORMAT csv, HEADER, ...), or the form of old: [WITH] CSV HEADER DELIMITER AS ','.
func (c *cursor) copyOptions(o *copyOptions) error {
	c.accept("with")
	if !c.acceptToken(tokenOpen) {
		for !c.done() {
			if err := c.copyOption(o, false); err != nil {
				return err
			}
		}
		return nil
	}
	for {
		if err := c.copyOption(o, true); err != nil {
			return err
		}
		if c.acceptToken(tokenClose) {
			return c.finish()
		}
		if err := c.need(tokenComma, `"," or ")"`); err != nil {
			return err
		}
	}
}

// copyOption takes one option. A list has its own spelling of some: (FORMAT csv, FORCE_NULL (a)) for CSV FORCE NULL a.
func (c *cursor) copyOption(o *copyOptions, listed bool) error {
	at, word := c.Pos(), c.copyWord(listed)
	bare := !listed && (word == "csv" || word == "binary") // the format alone
	name := word
	if bare {
		name = "format"
	}
	if o.given[name] {
		return c.src.Fail(at, StateSyntax, "", "conflicting or redundant options: %s is specified more than once", upper(name))
	}
	if word != "" {
		o.given[name] = true
	}
	switch {
	case bare:
		o.Format = CopyFormat(word)
		c.i++
		return nil
	case word == "format" && listed:
		return c.copyFormat(o)
	case word == "header":
		c.i++
		return c.copyHeader(o, listed)
	case word == "delimiter" || word == "delimiters":
		return c.copyText(&o.delimiter)
	case word == "null":
		return c.copyText(&o.null)
	case word == "quote":
		return c.copyText(&o.quote)
	case word == "escape":
		return c.copyText(&o.escape)
	case word == "encoding":
		var name *string
		err := c.copyText(&name)
		o.Encoding = *name
		return err
	case word == "force_null":
		return c.copyColumns(&o.ForceNull, listed, false)
	case word == "force_not_null":
		return c.copyColumns(&o.ForceNotNull, listed, false)
	case word == "force_quote":
		return c.copyColumns(&o.ForceQuote, listed, true)
	case word == "freeze":
		c.src.noEffect(at, harmless, "FREEZE", "rows need no freezing")
		c.i++
		_, err := c.copyBoolean(listed, "freeze requires a Boolean value")
		return err
	case word == "where" && !listed:
		return c.src.Unsupported(at, "copy the rows into another table, then filter them with INSERT ... SELECT ... WHERE", "WHERE in COPY is not supported")
	case word != "" || !c.done() && c.tokens[c.i].tok == pgquery.Token_IDENT:
		return c.src.Fail(at, StateSyntax, "", "option %q not recognized", strings.ToLower(c.text(c.i)))
	}
	return c.expect("an option of COPY")
}

// copyWord returns the option's name as a list has it, and stays at its last word: FORCE NOT NULL is force_not_null.
func (c *cursor) copyWord(listed bool) string {
	word := c.word(c.i)
	if listed && word == "" && !c.done() && c.tokens[c.i].tok == pgquery.Token_IDENT {
		return identifier(c.text(c.i))
	}
	if listed || word != "force" {
		return word
	}
	c.i++
	for _, w := range []string{"not", "null", "quote"} {
		if c.accept(w) {
			word += "_" + w
		}
	}
	c.i--
	return word
}

func (c *cursor) copyFormat(o *copyOptions) error {
	c.i++
	at := c.i
	name, err := c.value()
	if o.Format = CopyFormat(name); err != nil || o.Format != CopyText && o.Format != CopyCSV && o.Format != CopyBinary {
		c.i = at
		return c.expect("text, csv or binary")
	}
	return nil
}

// copyText takes [AS] 'text'.
func (c *cursor) copyText(to **string) error {
	c.i++
	c.accept("as")
	v, err := c.value()
	*to = &v
	return err
}

// hasValue tells whether the option in a list that was just named has a value.
func (c *cursor) hasValue(listed bool) bool {
	return listed && !c.done() && c.tokens[c.i].tok != tokenComma && c.tokens[c.i].tok != tokenClose
}

// copyBoolean takes true, false, on, off, 1, 0 or nothing, which is true.
func (c *cursor) copyBoolean(listed bool, otherwise string) (bool, error) {
	if !c.hasValue(listed) {
		return true, nil
	}
	at := c.Pos()
	v, err := c.value()
	if err != nil {
		return false, err
	}
	switch LowerASCII(v) {
	case "true", "on", "1":
		return true, nil
	case "false", "off", "0":
		return false, nil
	}
	return false, c.src.Fail(at, StateSyntax, "", "%s", otherwise)
}

func (c *cursor) copyHeader(o *copyOptions, listed bool) (err error) {
	if c.hasValue(listed) && (c.word(c.i) == "match" || LowerASCII(strings.Trim(c.text(c.i), `'"`)) == "match") {
		c.i++
		o.Header, o.HeaderMatch = true, true
		return nil
	}
	o.Header, err = c.copyBoolean(listed, `header requires a Boolean value or "match"`)
	return err
}

// copyColumns takes the columns of FORCE_NULL and its like, in parentheses within a list.
func (c *cursor) copyColumns(to *[]string, listed, all bool) error {
	c.i++
	if all && !c.done() && c.text(c.i) == "*" {
		c.i++
		*to = []string{"*"}
		return nil
	}
	if listed {
		if err := c.need(tokenOpen, `"("`); err != nil {
			return err
		}
	}
	for {
		name, _, err := c.name("a column")
		if err != nil {
			return err
		}
		*to = append(*to, name)
		if !c.acceptToken(tokenComma) {
			break
		}
	}
	if listed {
		return c.need(tokenClose, `")"`)
	}
	return nil
}

// fill puts the format's defaults where no option was given, and refuses what PostgreSQL refuses.
func (o *copyOptions) fill(c *cursor) error {
	fail := func(state, format string, args ...any) error { return c.src.Fail(o.pos, state, "", format, args...) }
	o.Delimiter, o.Null, o.Quote, o.Escape = '\t', `\N`, '"', '"'
	if o.Format == CopyCSV {
		o.Delimiter, o.Null = ',', ""
	}
	if o.Format == CopyBinary {
		for _, name := range []string{"delimiter", "delimiters", "null", "header"} {
			if o.given[name] && (name != "header" || o.Header) {
				return fail(StateSyntax, "cannot specify %s in BINARY mode", upper(strings.TrimSuffix(name, "s")))
			}
		}
	}
	for _, name := range []string{"quote", "escape", "force_quote", "force_not_null", "force_null"} {
		switch plain := strings.ReplaceAll(name, "_", " "); {
		case o.given[name] && o.Format != CopyCSV:
			return fail(StateUnsupported, "COPY %s available only in CSV mode", plain)
		case o.given[name] && name == "force_quote" && o.From:
			return fail(StateUnsupported, "COPY force quote only available using COPY TO")
		case o.given[name] && strings.HasSuffix(name, "null") && !o.From:
			return fail(StateUnsupported, "COPY %s only available using COPY FROM", plain)
		}
	}
	if o.HeaderMatch && !o.From {
		return fail(StateUnsupported, `cannot use "match" with HEADER in COPY TO`)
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
			return fail(StateUnsupported, "COPY %s must be a single one-byte character", m.name)
		}
		*m.to = (*m.given)[0]
	}
	if o.null != nil {
		o.Null = *o.null
	}
	switch {
	case o.Format == CopyBinary:
		return nil
	case o.Delimiter == '\n' || o.Delimiter == '\r':
		return fail(StateParameter, "COPY delimiter cannot be newline or carriage return")
	case strings.ContainsAny(o.Null, "\r\n"):
		return fail(StateParameter, "COPY null representation cannot use newline or carriage return")
	case o.Format == CopyText && strings.IndexByte(`\.abcdefghijklmnopqrstuvwxyz0123456789`, o.Delimiter) >= 0:
		return fail(StateParameter, "COPY delimiter cannot be %q", string(o.Delimiter))
	case o.Format == CopyCSV && o.Delimiter == o.Quote:
		return fail(StateParameter, "COPY delimiter and quote must be different")
	case strings.IndexByte(o.Null, o.Delimiter) >= 0:
		return fail(StateUnsupported, "COPY delimiter must not appear in the NULL specification")
	case o.Format == CopyCSV && strings.IndexByte(o.Null, o.Quote) >= 0:
		return fail(StateUnsupported, "CSV quote character must not appear in the NULL specification")
	}
	return nil
}
