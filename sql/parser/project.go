package parser

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

var projectOptions = map[syntax.ProjectVerb][]string{
	syntax.DumpProject:     {"schemas"},
	syntax.PlanProject:     {"schemas", "keep"},
	syntax.ApplyProject:    {"schemas", "keep", "allow_data_loss", "wait"},
	syntax.RehearseProject: {"schemas", "keep", "objects", "last", "max_rows"},
}

func (sc *script) project(c *cursor.Cursor) (syntax.Statement, error) {
	s := &syntax.Project{Base: c.Base(), Verb: syntax.ProjectVerb(strings.ToUpper(c.Word(0))), Files: map[string]string{}}
	if c.Index = 1; !c.Accept("project") {
		if s.Verb == syntax.RehearseProject {
			return s, sc.rehearsed(c, s)
		}
		return nil, c.Expected("PROJECT")
	}
	if s.Verb != syntax.DumpProject {
		if err := projectFiles(c, s); err != nil {
			return nil, err
		}
	}
	return s, cmp.Or(setProjectOptions(c, s, projectOptions[s.Verb]), c.Finish())
}

// rehearsed parses the rest of REHEARSE [WITH (...)] CREATE ....
func (sc *script) rehearsed(c *cursor.Cursor, s *syntax.Project) error {
	const expected = "CREATE MATERIALIZED VIEW or CREATE ALERT"
	if err := setProjectOptions(c, s, []string{"last", "max_rows"}); err != nil {
		return err
	}
	if c.Peek() != "create" {
		return c.Expected(expected)
	}
	inner, err := sc.statement(cursor.New(c.Src, c.Tokens[c.Index:]))
	if err != nil {
		return err
	}
	switch st := inner.(type) {
	case *syntax.CreateView:
		s.Only = []string{st.Name}
	case *syntax.CreateAlert:
		s.Only = []string{st.Name}
	default:
		return c.Expected(expected)
	}
	s.Files[""], s.Keep = syntax.Blank(c.Src.Text[:c.Pos()])+inner.Text(), true
	return nil
}

func projectFiles(c *cursor.Cursor, s *syntax.Project) error {
	if err := c.Require(token.Open, `"("`); err != nil {
		return err
	}
	for more := true; more; more = c.AcceptToken(token.Comma) {
		if !c.Accept("file") {
			return c.Expected("FILE")
		}
		at := c.Pos()
		name, err := clause.QuotedString(c, "the path of a file")
		if err != nil {
			return err
		}
		if _, repeated := s.Files[name]; repeated || name == "" {
			return c.Src.Fail(at, syntax.StateParameter, "", "the path of a file is empty or repeated")
		}
		if !c.Accept("as") {
			return c.Expected("AS")
		}
		if s.Files[name], err = clause.QuotedString(c, "the text of a file"); err != nil {
			return err
		}
	}
	return c.Require(token.Close, `"," or ")"`)
}

// SplitObjectNames returns the names in an option of a project, such as allow_data_loss.
func SplitObjectNames(list string) (names []string) {
	for part := range strings.SplitSeq(list, ",") {
		if last := len(names) - 1; last >= 0 && strings.Count(names[last], "(") > strings.Count(names[last], ")") { // the arguments of a function
			names[last] += "," + part
		} else {
			names = append(names, part)
		}
	}
	for i := range names {
		names[i] = strings.TrimSpace(names[i])
	}
	return names
}

func setProjectOptions(c *cursor.Cursor, s *syntax.Project, known []string) error {
	options, err := clause.Options(c, known)
	for i := 0; i < len(options) && err == nil; i++ {
		o := options[i]
		flag := func() bool {
			var v record.Value
			v, err = syntax.ParseLiteral(c.Src, o.ValueAt, record.Boolean, o.Value)
			return v.Int != 0
		}
		names := SplitObjectNames(o.Value)
		switch o.Name {
		case "schemas":
			s.Schemas = names
		case "allow_data_loss":
			s.AllowLoss = names
		case "objects":
			s.Only = names
		case "keep":
			s.Keep = flag()
		case "wait":
			s.NoWait = !flag()
		case "last":
			s.Last, err = c.Src.Duration(o.ValueAt, o.Value)
		case "max_rows":
			if s.MaxRows, err = strconv.Atoi(o.Value); err != nil || s.MaxRows < 1 {
				err = c.Src.Fail(o.ValueAt, syntax.StateParameter, "", "max_rows must be a positive integer")
			}
		}
	}
	return err
}
