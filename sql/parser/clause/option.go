package clause

import (
	"strings"

	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// Options parses an optional WITH and its OptionList.
func Options(c *cursor.Cursor, known []string) ([]syntax.Option, error) {
	if !c.Accept("with") {
		return nil, nil
	}
	return OptionList(c, known)
}

// OptionList parses (name = value, ...). It rejects unknown and repeated names.
func OptionList(c *cursor.Cursor, known []string) ([]syntax.Option, error) {
	if err := c.Require(token.Open, `"("`); err != nil {
		return nil, err
	}
	var out []syntax.Option
	for {
		o, err := option(c, known)
		if err != nil {
			return nil, err
		}
		for _, before := range out {
			if before.Name == o.Name {
				return nil, c.Src.Fail(o.At, syntax.StateSyntax, "", "option %q is specified more than once", o.Name)
			}
		}
		out = append(out, o)
		if c.AcceptToken(token.Close) {
			return out, nil
		}
		if err := c.Require(token.Comma, `"," or ")"`); err != nil {
			return nil, err
		}
	}
}

func option(c *cursor.Cursor, known []string) (syntax.Option, error) {
	o, err := OptionName(c, known)
	if err != nil {
		return o, err
	}
	if err := c.Require(token.Equals, `"="`); err != nil {
		return o, err
	}
	o.ValueAt = c.Pos()
	interval := c.Accept("interval") // retention = INTERVAL '7 days', or INTERVAL '7' DAY
	if o.Value, err = Value(c); err == nil && interval {
		o.Value, err = TimeUnit(c, o.ValueAt, o.Value)
	}
	o.ValueEnd = c.Tokens[c.Index-1].To
	return o, err
}

// OptionName parses the name of one of the known options.
func OptionName(c *cursor.Cursor, known []string) (syntax.Option, error) {
	var o syntax.Option
	if c.Done() {
		return o, c.Expected("the name of an option")
	}
	o.At, o.Name = c.Pos(), c.Peek()
	if o.Name == "" {
		return o, c.Expected("the name of an option")
	}
	ok := false
	for _, k := range known {
		ok = ok || k == o.Name
	}
	if !ok {
		hint := otherOptions[o.Name]
		if hint == "" {
			hint = syntax.Suggest(o.Name, known)
		}
		if hint == "" {
			hint = "valid options are " + strings.Join(known, ", ")
		}
		return o, c.Src.Fail(o.At, syntax.StateNoObject, hint, "unknown option %q", o.Name)
	}
	c.Index++
	return o, nil
}

// otherOptions are options of other systems, and what they are here.
var otherOptions = map[string]string{"kafka_topic": "use the option topic", "value_format": "use the option format", "timestamp": "write WATERMARK FOR column AS column after the columns"}
