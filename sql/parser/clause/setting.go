package clause

import (
	"strings"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// Set parses all tokens of the cursor as SET or RESET of a setting, which is a statement or the end of ALTER ROLE.
func Set(c *cursor.Cursor) (*syntax.Set, error) {
	s := &syntax.Set{Base: c.Base(), Reset: c.Word(0) == "reset"}
	c.Index = 1
	var err error
	if s.Reset {
		s.Default = true
		if s.Name, err = SettingName(c, "a setting"); err != nil {
			return nil, err
		}
		return s, c.Finish()
	}
	switch {
	case c.Accept("session", "characteristics", "as", "transaction"):
		return setModes(c, s)
	case c.Accept("transaction"):
		s.Local = true
		return setModes(c, s)
	case c.Accept("local"):
		s.Local = true
	case c.Word(1) == "session" && c.Word(2) != "authorization":
		c.Index = 2
	}
	switch {
	case c.Accept("time", "zone"):
		s.Name = "timezone"
		if c.Accept("local") {
			s.Default = true
			return s, c.Finish()
		}
		if c.Accept("interval") {
			s.Value, err = zoneInterval(c)
			return s, err
		}
	case c.Accept("names"):
		s.Name = "client_encoding"
	case c.Peek() == "schema" && c.Index+1 < len(c.Tokens) && c.Tokens[c.Index+1].Kind == token.String:
		c.Index++
		s.Name = "search_path"
	case c.Peek() == "role" && !IsAssignment(c, c.Index+1), c.Peek() == "session" && c.Word(c.Index+1) == "authorization" && !IsAssignment(c, c.Index+2):
		if s.Name, err = SettingName(c, "a setting"); err != nil {
			return nil, err
		}
	default:
		if s.Name, err = SettingName(c, "a setting"); err != nil {
			return nil, err
		}
		if !c.AcceptToken(token.Equals) && !c.Accept("to") {
			return nil, c.Expected(`"=" and a value`)
		}
	}
	if c.Peek() == "default" {
		c.Index, s.Default = c.Index+1, true
		return s, c.Finish()
	}
	var values []string
	for {
		from := c.Index
		v, err := Value(c)
		if err != nil {
			return nil, err
		}
		if s.Name == "search_path" && strings.ContainsRune(`"'`, rune(c.Src.Text[c.Tokens[from].From])) && !strings.Contains(v, ",") {
			v = `"` + strings.ReplaceAll(v, `"`, `""`) + `"` // a schema's name as it is
		}
		if values = append(values, v); !c.AcceptToken(token.Comma) {
			break
		}
	}
	s.Value = strings.Join(values, ", ")
	return s, c.Finish()
}

// IsAssignment reports whether token i is "=" or TO.
func IsAssignment(c *cursor.Cursor, i int) bool {
	return c.Word(i) == "to" || i < len(c.Tokens) && c.Tokens[i].Kind == token.Equals
}

func setModes(c *cursor.Cursor, s *syntax.Set) (*syntax.Set, error) {
	m, err := TransactionModes(c)
	s.Modes = &m
	return s, err
}

// SettingName parses the name of a setting, which may contain dots or consist of several words.
func SettingName(c *cursor.Cursor, what string) (string, error) {
	switch {
	case c.Accept("time", "zone"):
		return "timezone", nil
	case c.Accept("transaction", "isolation", "level"):
		return "transaction_isolation", nil
	case c.Accept("session", "authorization"):
		return "session_authorization", nil
	case c.Accept("all"):
		return "all", nil
	}
	if c.Is(token.String) { // as Flink and ksqlDB write theirs, which change nothing
		if name, err := StringValue(c, c.Tokens[c.Index]); err == nil && strings.Contains(name, ".") {
			reason := "Millrace has no such setting"
			if syntax.LowerASCII(name) == "table.exec.state.ttl" { // a Flink user would otherwise believe that state is bounded
				reason = "use the view option state_ttl, as in CREATE MATERIALIZED VIEW v WITH (state_ttl = '1 hour') AS ..."
			}
			if c.Word(0) == "set" {
				c.Src.NoteIgnored(c.Pos(), syntax.StateNotice, syntax.Shorten(name), reason)
			}
			c.Index++
			return syntax.LowerASCII(name), nil
		}
	}
	var name string
	for {
		if c.Peek() == "" && (c.Done() || !strings.HasPrefix(c.Text(c.Index), `"`)) {
			return "", c.Expected(what)
		}
		name += syntax.LowerASCII(syntax.Identifier(c.Text(c.Index)))
		c.Index++
		if !c.AcceptToken(token.Dot) {
			return name, nil
		}
		name += "."
	}
}

// zoneInterval parses the rest of SET TIME ZONE INTERVAL '2' HOUR, or '+02:00' HOUR TO MINUTE, and returns it as the setting TimeZone may be
// written: interval '02:00:00'.
func zoneInterval(c *cursor.Cursor) (string, error) {
	pos := c.Pos()
	text, err := Value(c)
	if err != nil {
		return "", err
	}
	if !c.Done() {
		first, last := c.Peek(), c.Word(c.Index+2)
		unit := first
		if c.Index++; c.Accept("to") {
			unit += " to " + last
			c.Index++
		}
		if first != "hour" || last != "" && last != "minute" {
			return "", c.Src.Fail(pos, syntax.StateSyntax, "write SET TIME ZONE 'UTC'", "time zone interval must be HOUR or HOUR TO MINUTE")
		}
		if text, err = syntax.WithUnit(c.Src, pos, text, unit); err != nil {
			return "", err
		}
	}
	v, err := syntax.ParseLiteral(c.Src, pos, record.IntervalT, text)
	if err != nil {
		return "", err
	}
	if v.Interval.Months != 0 || v.Interval.Days != 0 {
		return "", c.Src.Fail(pos, syntax.StateParameter, "", "interval %q for a time zone must not include months or days", text)
	}
	return "interval '" + string(record.AppendTextValue(nil, v)) + "'", c.Finish()
}

// TransactionModes parses the remaining tokens as the modes of BEGIN or SET TRANSACTION.
func TransactionModes(c *cursor.Cursor) (syntax.TransactionModes, error) {
	var m syntax.TransactionModes
	for !c.Done() {
		switch {
		case c.Accept("isolation", "level", "read", "committed"):
			m.Isolation = "read committed"
		case c.Accept("isolation", "level", "read", "uncommitted"):
			m.Isolation = "read uncommitted"
		case c.Accept("isolation", "level", "repeatable", "read"):
			m.Isolation = "repeatable read"
		case c.Accept("isolation", "level", "serializable"):
			m.Isolation = "serializable"
		case c.Accept("read", "only"):
			m.ReadOnly, m.ReadWrite = true, false
		case c.Accept("read", "write"):
			m.ReadOnly, m.ReadWrite = false, true
		case c.AcceptIgnored(syntax.StateNotice, "a transaction never waits for a snapshot", "deferrable"), c.Accept("not", "deferrable"):
		default:
			return m, c.Expected("a mode of a transaction, such as READ ONLY")
		}
		c.AcceptToken(token.Comma)
	}
	return m, nil
}
