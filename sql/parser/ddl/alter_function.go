package ddl

import (
	"github.com/millrace/millrace/sql/parser/clause"
	"github.com/millrace/millrace/sql/parser/cursor"
	"github.com/millrace/millrace/sql/pgparser"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/token"
)

// FunctionName parses name [(types)] at the next token, which identifies an existing function.
func FunctionName(c *cursor.Cursor, use syntax.NameUse) (f syntax.FunctionName, n syntax.NameRef, err error) {
	if n, f.At, err = clause.QualifiedName(c, "the name of a function", use); err != nil {
		return f, n, err
	}
	n.Stored = c.Src.Resolve(n)
	f.Name = n.Stored
	if !c.Is(token.Open) {
		f.All, f.Written = true, c.Src.Text[n.From:n.To]+"()"
		return f, n, nil
	}
	from, depth := c.Tokens[c.Index].From, 0
	to := from
	for i := c.Index; i < len(c.Tokens) && to == from; i++ {
		switch c.Tokens[i].Kind {
		case token.Open:
			depth++
		case token.Close:
			if depth--; depth == 0 {
				to = c.Tokens[i].To
			}
		}
	}
	tree, err := pgparser.Parse("DROP FUNCTION f" + c.Src.Text[from:to])
	if err != nil || to == from {
		return f, n, c.Expected("the types of the arguments")
	}
	c.Index++
	f.Args, err = argumentTypes(c, tree.Stmts[0].Stmt.GetDropStmt().GetObjects()[0].GetObjectWithArgs().GetObjfuncargs())
	f.Written = c.Src.Text[n.From:to]
	return f, n, err
}

func dropFunction(c *cursor.Cursor) (syntax.Statement, error) {
	s := &syntax.DropFunction{Base: c.Base(), Aggregate: c.Word(1) == "aggregate", IfExists: c.Accept("if", "exists")}
	use := syntax.NameCalled
	if s.IfExists {
		use = syntax.NameCalledIfExists
	}
	for more := true; more; more = c.AcceptToken(token.Comma) {
		f, _, err := FunctionName(c, use)
		if err != nil {
			return nil, err
		}
		s.Functions = append(s.Functions, f)
	}
	if !c.Accept("restrict") {
		s.Cascade = c.Accept("cascade")
	}
	return s, c.Finish()
}

func alterFunction(c *cursor.Cursor) (syntax.Statement, error) {
	c.Index = 2
	s := &syntax.AlterFunction{Base: c.Base()}
	f, n, err := FunctionName(c, syntax.NameCalled)
	if err != nil {
		return nil, err
	}
	s.Function = f
	switch {
	case c.Accept("owner", "to"):
		o := &syntax.ChangeOwner{Base: s.Base}
		if err := ownerRole(c, o); err != nil {
			return nil, err
		}
		s.Owner = &o.Owner
	case c.Accept("rename", "to"):
		pos := c.Pos()
		to, _, err := c.Name("the new name")
		if err == nil {
			err = syntax.CheckName(c.Src, pos, to)
		}
		if err != nil {
			return nil, err
		}
		s.To = syntax.InSchemaOf(n, to)
	case c.Accept("set", "schema"):
		if s.Schema, _, err = c.Name("the name of a schema"); err != nil {
			return nil, err
		}
		s.To = syntax.StoredName(s.Schema, n.Name)
	default:
		return s, alterFunctionSecurity(c, s)
	}
	return s, c.Finish()
}

// alterFunctionSecurity parses the options that end ALTER FUNCTION.
func alterFunctionSecurity(c *cursor.Cursor, s *syntax.AlterFunction) error {
	refusal := c.Src.Unsupported(c.Pos(), "use CREATE OR REPLACE FUNCTION", "ALTER FUNCTION can change only the name, schema, owner, SECURITY and search_path")
	if c.Done() || c.Word(1) == "aggregate" {
		return refusal
	}
	tree, err := pgparser.Parse("ALTER FUNCTION f() " + c.Src.Text[c.Pos():c.End()])
	if err != nil || tree.Stmts[0].Stmt.GetAlterFunctionStmt() == nil {
		return refusal
	}
	for _, action := range tree.Stmts[0].Stmt.GetAlterFunctionStmt().Actions {
		d := action.GetDefElem()
		if d.Defname != "security" && d.Defname != "set" {
			return refusal
		}
		if err := securityOption(c.Src, d, c.Pos(), &s.Security); err != nil {
			return err
		}
		s.SetsDefiner, s.SetsPath = s.SetsDefiner || d.Defname == "security", s.SetsPath || d.Defname == "set"
	}
	return nil
}

// FunctionEnd returns the index of the token after CREATE FUNCTION ... BEGIN ATOMIC ... END, whose semicolons do not end the statement. It returns 0 if
// the tokens begin with another statement.
func FunctionEnd(c *cursor.Cursor) int {
	if c.Word(0) != "create" || !makesFunction(c) {
		return 0
	}
	open := 0
	for i := 4; i < len(c.Tokens); i++ {
		switch word := c.Word(i); {
		case open == 0 && c.Tokens[i].Kind == token.Semicolon:
			return 0
		case open == 0 && word == "begin" && c.Word(i+1) == "atomic", open > 0 && word == "case":
			open++
		case open > 0 && word == "end":
			if open--; open == 0 {
				return i + 1
			}
		}
	}
	return 0
}
