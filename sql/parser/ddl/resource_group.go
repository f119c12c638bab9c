package ddl

import (
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// isResourceGroup reports whether a CREATE, ALTER or DROP is about a resource group.
func isResourceGroup(c *cursor.Cursor) bool { return c.Word(1) == "resource" && c.Word(2) == "group" }

// changeResourceGroup parses CREATE RESOURCE GROUP [IF NOT EXISTS] name [WITH (...)], ALTER RESOURCE GROUP [IF EXISTS] name SET | RESET (...), and
// DROP RESOURCE GROUP [IF EXISTS] name.
func changeResourceGroup(c *cursor.Cursor) (_ syntax.Statement, err error) {
	s := &syntax.ChangeResourceGroup{Base: c.Base(), Verb: strings.ToUpper(c.Word(0)), Limits: map[string]int64{}}
	if c.Index = 3; s.Verb == "CREATE" {
		s.Optional = acceptIfNotExists(c)
	} else {
		s.Optional = c.Accept("if", "exists")
	}
	if s.Name = resource.DefaultGroup; !c.Accept(resource.DefaultGroup) {
		if s.Name, _, err = c.Name("the name of a resource group"); err != nil {
			return nil, err
		}
	}
	var known []string
	for _, o := range resource.Options {
		known = append(known, o.Name)
	}
	var options []syntax.Option
	switch {
	case s.Verb == "CREATE" && c.Accept("with"), s.Verb == "ALTER" && c.Accept("set"):
		options, err = clause.OptionList(c, known)
		for i := 0; i < len(options) && err == nil; i++ {
			s.Limits[options[i].Name], err = groupLimit(c.Src, options[i])
		}
	case s.Verb == "ALTER" && c.Accept("reset"):
		options, err = optionNames(c, known)
		for _, o := range options {
			s.Limits[o.Name] = 0
		}
	case s.Verb == "ALTER":
		err = c.Expected("SET or RESET")
	}
	if err != nil {
		return nil, err
	}
	return s, c.Finish()
}

// groupLimit returns the value of an option of a resource group.
func groupLimit(src *syntax.Source, o syntax.Option) (value int64, err error) {
	limit := resource.Options[slices.IndexFunc(resource.Options, func(known resource.Option) bool { return known.Name == o.Name })].Max
	hint := "use a whole number from 1 to " + strconv.FormatInt(limit, 10)
	switch o.Name {
	case resource.OptionHold:
		if value, err = src.Duration(o.ValueAt, o.Value); err != nil {
			return 0, err
		}
		hint = "use a positive interval of at most 3650 days"
	case resource.OptionDiskQuota:
		value, err = syntax.ByteSize(o.Value)
		hint = "use a size such as '10GB'"
	case resource.OptionMemoryShare:
		value, err = strconv.ParseInt(strings.TrimSpace(strings.TrimSuffix(o.Value, "%")), 10, 64)
		hint = "use a percentage from 1 to 100"
	default:
		value, err = strconv.ParseInt(o.Value, 10, 64)
	}
	if err != nil || value < 1 || value > limit {
		return 0, src.Fail(o.ValueAt, syntax.StateParameter, hint+", or RESET the option", "invalid value %q for option %q", o.Value, o.Name)
	}
	return value, nil
}

// optionNames parses the (name, ...) of RESET.
func optionNames(c *cursor.Cursor, known []string) (out []syntax.Option, err error) {
	if err := c.Require(token.Open, `"("`); err != nil {
		return nil, err
	}
	for more := true; more; more = c.AcceptToken(token.Comma) {
		o, err := clause.OptionName(c, known)
		if err != nil {
			return nil, err
		}
		out = append(out, o)
	}
	return out, c.Require(token.Close, `"," or ")"`)
}

// controlsView reports whether the action of an ALTER is one of syntax.ControlView.
func (p alterParser) controlsView() bool {
	w := p.Peek()
	return (p.target.Kind == syntax.ObjectView || p.target.Kind == syntax.ObjectAlert) &&
		(w == "pause" || w == "resume" || (w == "set" || w == "reset") && p.Word(p.Index+2) == syntax.OptionResourceGroup)
}

func (p alterParser) controlView() (_ syntax.Statement, err error) {
	s := &syntax.ControlView{Base: p.target.Base, Kind: p.target.Kind, Name: p.target.Name, IfExists: p.target.IfExists, Action: syntax.SetViewGroup}
	var options []syntax.Option
	switch known := []string{syntax.OptionResourceGroup}; {
	case p.Accept("pause"):
		s.Action = syntax.PauseView
	case p.Accept("resume"):
		s.Action = syntax.ResumeView
	case p.Accept("reset"):
		_, err = optionNames(p.Cursor, known)
	case p.Accept("set"):
		if options, err = clause.OptionList(p.Cursor, known); err == nil {
			s.Group = options[0].Value
		}
	}
	if err != nil {
		return nil, err
	}
	return s, p.Finish()
}
