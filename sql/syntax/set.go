package syntax

import (
	"strings"

	pgquery "github.com/pganalyze/pg_query_go/v6"

	"github.com/millrace/millrace/record"
)

// Set is SET [SESSION | LOCAL] name = values, SET name TO DEFAULT, RESET name or RESET ALL, SET TIME ZONE, SET NAMES,
// SET TRANSACTION and SET SESSION CHARACTERISTICS AS TRANSACTION. Which settings there are, and what they may be, is the
// executor's business.
type Set struct {
	Base
	Name    string // in lower case, as it is written; "all" with RESET ALL
	Value   string // several values are joined by ", "
	Default bool   // back to the default; Value is empty
	Local   bool   // until the transaction ends
	// Modes is set instead of Name by SET TRANSACTION, and by SET SESSION CHARACTERISTICS, which has Local false.
	Modes *TransactionModes
}

func (c *cursor) set() (Statement, error) {
	if c.word(1) == "constraints" && !c.assigns(2) {
		return c.setConstraints()
	}
	s, err := c.setting()
	if err != nil {
		return nil, err
	}
	return s, nil
}

func (c *cursor) setting() (*Set, error) {
	s := &Set{Base: c.base()}
	reset := c.word(0) == "reset"
	c.i = 1
	var err error
	if reset {
		s.Default = true
		if s.Name, err = c.settingName("a setting"); err != nil {
			return nil, err
		}
		return s, c.finish()
	}
	switch {
	case c.accept("session", "characteristics", "as", "transaction"):
		return c.setModes(s)
	case c.accept("transaction"):
		s.Local = true
		return c.setModes(s)
	case c.accept("local"):
		s.Local = true
	case c.word(1) == "session" && c.word(2) != "authorization":
		c.i = 2
	}
	switch {
	case c.accept("time", "zone"):
		s.Name = "timezone"
		if c.accept("local") {
			s.Default = true
			return s, c.finish()
		}
		if c.accept("interval") {
			s.Value, err = c.zoneInterval()
			return s, err
		}
	case c.accept("names"):
		s.Name = "client_encoding"
	case c.word(c.i) == "schema" && c.i+1 < len(c.tokens) && c.tokens[c.i+1].tok == pgquery.Token_SCONST:
		c.i++
		s.Name = "search_path"
	case c.word(c.i) == "role" && !c.assigns(c.i+1), c.word(c.i) == "session" && c.word(c.i+1) == "authorization" && !c.assigns(c.i+2):
		if s.Name, err = c.settingName("a setting"); err != nil {
			return nil, err
		}
	default:
		if s.Name, err = c.settingName("a setting"); err != nil {
			return nil, err
		}
		if !c.acceptToken(tokenEquals) && !c.accept("to") {
			return nil, c.expect(`"=" and a value`)
		}
	}
	if c.word(c.i) == "default" {
		c.i, s.Default = c.i+1, true
		return s, c.finish()
	}
	var values []string
	for {
		from := c.i
		v, err := c.value()
		if err != nil {
			return nil, err
		}
		if s.Name == "search_path" && strings.ContainsRune(`"'`, rune(c.src.Text[c.tokens[from].from])) && !strings.Contains(v, ",") {
			v = `"` + strings.ReplaceAll(v, `"`, `""`) + `"` // a schema's name as it is
		}
		if values = append(values, v); !c.acceptToken(tokenComma) {
			break
		}
	}
	s.Value = strings.Join(values, ", ")
	return s, c.finish()
}

// assigns tells whether "=" or TO stands at token i.
func (c *cursor) assigns(i int) bool {
	return c.word(i) == "to" || i < len(c.tokens) && c.tokens[i].tok == tokenEquals
}

func (c *cursor) setModes(s *Set) (*Set, error) {
	m, err := c.transactionModes()
	s.Modes = &m
	return s, err
}

// settingName takes a name that may have a dot, or one of those that are written in several words.
func (c *cursor) settingName(what string) (string, error) {
	switch {
	case c.accept("time", "zone"):
		return "timezone", nil
	case c.accept("transaction", "isolation", "level"):
		return "transaction_isolation", nil
	case c.accept("session", "authorization"):
		return "session_authorization", nil
	case c.accept("all"):
		return "all", nil
	}
	if !c.done() && c.tokens[c.i].tok == pgquery.Token_SCONST { // as Flink and ksqlDB write theirs, which change nothing
		if name, err := c.stringValue(c.tokens[c.i]); err == nil && strings.Contains(name, ".") {
			reason := "Millrace has no such setting"
			if LowerASCII(name) == "table.exec.state.ttl" { // a Flink user would otherwise believe that state is bounded
				reason = "use the view option state_ttl, as in CREATE MATERIALIZED VIEW v WITH (state_ttl = '1 hour') AS ..."
			}
			if c.word(0) == "set" {
				c.src.noEffect(c.Pos(), harmless, shorten(name), reason)
			}
			c.i++
			return LowerASCII(name), nil
		}
	}
	var name string
	for {
		if c.word(c.i) == "" && (c.done() || !strings.HasPrefix(c.text(c.i), `"`)) {
			return "", c.expect(what)
		}
		name += LowerASCII(identifier(c.text(c.i)))
		c.i++
		if !c.acceptToken(tokenDot) {
			return name, nil
		}
		name += "."
	}
}

// zoneInterval takes the rest of SET TIME ZONE INTERVAL '2' HOUR, or '+02:00' HOUR TO MINUTE, and returns it as the setting TimeZone may be
// written: interval '02:00:00'.
func (c *cursor) zoneInterval() (string, error) {
	pos := c.Pos()
	text, err := c.value()
	if err != nil {
		return "", err
	}
	if !c.done() {
		first, last := c.word(c.i), c.word(c.i+2)
		unit := first
		if c.i++; c.accept("to") {
			unit += " to " + last
			c.i++
		}
		if first != "hour" || last != "" && last != "minute" {
			return "", c.src.Fail(pos, StateSyntax, "write SET TIME ZONE 'UTC'", "time zone interval must be HOUR or HOUR TO MINUTE")
		}
		if text, err = WithUnit(c.src, pos, text, unit); err != nil {
			return "", err
		}
	}
	v, err := ParseLiteral(c.src, pos, record.IntervalT, text)
	if err != nil {
		return "", err
	}
	if v.Interval.Months != 0 || v.Interval.Days != 0 {
		return "", c.src.Fail(pos, StateParameter, "", "interval %q for a time zone must not include months or days", text)
	}
	return "interval '" + string(record.AppendTextValue(nil, v)) + "'", c.finish()
}
