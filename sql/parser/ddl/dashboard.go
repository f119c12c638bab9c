package ddl

import (
	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/convert"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// dashboardName parses the name of a dashboard or panel. Such a name has no schema, and search_path does not apply to it.
func dashboardName(c *cursor.Cursor, what string) (string, error) {
	name, at, err := c.Name(what)
	if err != nil {
		return "", err
	}
	return name, syntax.CheckName(c.Src, at, name)
}

// createDashboard parses what follows CREATE [OR REPLACE] DASHBOARD.
func createDashboard(c *cursor.Cursor, replace bool) (*syntax.CreateDashboard, error) {
	s := &syntax.CreateDashboard{Base: c.Base(), Replace: replace}
	at := c.Pos()
	if s.IfNotExists = acceptIfNotExists(c); s.IfNotExists && replace {
		return nil, c.Src.Fail(at, syntax.StateSyntax, "use only one of them", "syntax error: OR REPLACE cannot be combined with IF NOT EXISTS")
	}
	var err error
	if s.Name, err = dashboardName(c, "the name of a dashboard"); err != nil {
		return nil, err
	}
	if s.Options, err = displayOptions(c, syntax.DashboardOptions); err != nil {
		return nil, err
	}
	if c.Done() {
		return s, nil
	}
	if err := c.Require(token.Open, `"(" and the panels`); err != nil {
		return nil, err
	}
	for !c.AcceptToken(token.Close) {
		if len(s.Panels) > 0 && !c.AcceptToken(token.Comma) {
			return nil, c.Expected(`"," or ")"`)
		}
		if !c.Accept("panel") {
			return nil, c.Expected("PANEL name AS (query)")
		}
		p, err := panel(c)
		if err != nil {
			return nil, err
		}
		s.Panels = append(s.Panels, p)
	}
	return s, c.Finish()
}

// panel parses what follows PANEL.
func panel(c *cursor.Cursor) (p *syntax.Panel, err error) {
	p = &syntax.Panel{}
	if p.Name, err = dashboardName(c, "the name of a panel"); err != nil {
		return nil, err
	}
	if p.Options, err = displayOptions(c, syntax.PanelOptions); err != nil {
		return nil, err
	}
	if c.Accept("as", "promql") {
		p.Query, err = promQLPanel(c, p.Options["type"])
		return p, err
	}
	if !c.Accept("as") || !c.AcceptToken(token.Open) {
		return nil, c.Expected("AS and the query in parentheses")
	}
	first := c.Index
	for depth := 1; depth > 0; c.Index++ {
		if c.Done() {
			return nil, c.Expected(`")"`)
		}
		depth += c.Tokens[c.Index].Depth()
	}
	from := c.Tokens[first].From
	if c.Index-1 == first || c.Tokens[c.Index-1].Kind != token.Close {
		return nil, c.Src.Fail(from, syntax.StateSyntax, "", "expected SELECT")
	}
	if p.Query, err = convert.Select(c.Src, from, c.Tokens[c.Index-2].To); err != nil {
		return nil, err
	}
	if p.Query.Lock != nil {
		return nil, c.Src.Unsupported(from, "omit FOR UPDATE or FOR SHARE", "the query of a panel cannot lock rows")
	}
	return p, nil
}

// alterDashboard parses what follows ALTER DASHBOARD.
func alterDashboard(c *cursor.Cursor) (syntax.Statement, error) {
	s := &syntax.AlterDashboard{Base: c.Base(), IfExists: c.Accept("if", "exists"), Panel: &syntax.Panel{}}
	var err error
	if s.Name, _, err = c.Name("the name of a dashboard"); err != nil {
		return nil, err
	}
	switch {
	case c.Accept("owner", "to"):
		return ownerTo(c, &syntax.ChangeOwner{Base: s.Base, Kind: syntax.ObjectDashboard, Name: s.Name, IfExists: s.IfExists})
	case c.Accept("add", "panel"):
		s.Action = syntax.AddPanel
		s.Panel, err = panel(c)
	case c.Accept("replace", "panel"):
		s.Action = syntax.ReplacePanel
		s.Panel, err = panel(c)
	case c.Accept("drop", "panel"):
		s.Action, s.IfPanelExists = syntax.DropPanel, c.Accept("if", "exists")
		s.Panel.Name, _, err = c.Name("the name of a panel")
	case c.Accept("move", "panel"):
		s.Action = syntax.MovePanel
		err = movePanel(c, s)
	case c.Accept("set"):
		s.Action = syntax.SetDashboardOptions
		s.Options, err = displayOptionList(c, syntax.DashboardOptions)
	case c.Accept("reset"):
		s.Action = syntax.SetDashboardOptions
		s.Options, err = resetDashboardOptions(c)
	case c.Accept("rename", "to"):
		s.Action = syntax.RenameDashboard
		s.To, err = dashboardName(c, "the new name")
	default:
		err = c.Expected("ADD PANEL, REPLACE PANEL, DROP PANEL, MOVE PANEL, SET, RESET, RENAME TO or OWNER TO")
	}
	if err != nil {
		return nil, err
	}
	return s, c.Finish()
}

func movePanel(c *cursor.Cursor, s *syntax.AlterDashboard) (err error) {
	if s.Panel.Name, _, err = c.Name("the name of a panel"); err != nil {
		return err
	}
	if s.After = c.Accept("after"); !s.After && !c.Accept("before") {
		return c.Expected("BEFORE or AFTER and another panel")
	}
	s.Anchor, _, err = c.Name("the name of a panel")
	return err
}

func resetDashboardOptions(c *cursor.Cursor) (map[string]string, error) {
	if err := c.Require(token.Open, `"(" and the options`); err != nil {
		return nil, err
	}
	out := map[string]string{}
	for more := true; more; more = c.AcceptToken(token.Comma) {
		o, err := clause.OptionName(c, syntax.DashboardOptions)
		if err != nil {
			return nil, err
		}
		out[o.Name] = ""
	}
	return out, c.Require(token.Close, `"," or ")"`)
}

// dropDashboard parses what follows DROP DASHBOARD. Nothing depends on a dashboard, so CASCADE and RESTRICT have no effect.
func dropDashboard(c *cursor.Cursor, d *syntax.Drop) (syntax.Statement, error) {
	d.Kind, d.IfExists = syntax.ObjectDashboard, c.Accept("if", "exists")
	for more := true; more; more = c.AcceptToken(token.Comma) {
		name, _, err := c.Name("the name of a dashboard")
		if err != nil {
			return nil, err
		}
		d.Names = append(d.Names, name)
	}
	_ = c.Accept("restrict") || c.Accept("cascade")
	return d, c.Finish()
}
