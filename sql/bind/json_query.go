package bind

import (
	"errors"
	"strings"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/builtin"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
)

// jsonQueryNames are the functions of package plan.
var jsonQueryNames = map[string]string{"JSON_VALUE": "json_path_value", "JSON_QUERY": "json_path_query", "JSON_EXISTS": "json_path_found"}

func (b *Binder) jsonQuery(e *syntax.JsonQuery) (*tree.Node, error) {
	args, err := b.bindAll([]syntax.Expr{e.Doc, e.Path})
	if err != nil {
		return nil, err
	}
	for i, what := range []string{"document", "path"} {
		if args[i], err = b.Typer().OrText(args[i]); err != nil {
			return nil, err
		}
		if t := args[i].Type; t != record.Text && !(i == 0 && t == record.JSONB) {
			return nil, b.src.Fail(args[i].Pos, syntax.StateMismatch, "", "the %s of %s cannot be of type %s", what, e.Name, t)
		}
	}
	vars, err := b.passing(e)
	if err != nil {
		return nil, err
	}
	args = append(args, vars, tree.Text(e.How.String(), e.Pos()))
	if e.Name == "JSON_EXISTS" {
		otherwise, err := b.jsonDefault(e, e.OnError)
		if err == nil && e.OnError == nil {
			otherwise = tree.Boolean(false, e.Pos())
		}
		if err != nil {
			return nil, err
		}
		return b.Typer().Call(jsonQueryNames[e.Name], e.Pos(), append(args, otherwise))
	}
	for _, d := range []syntax.Expr{e.OnEmpty, e.OnError} {
		n, err := b.jsonDefault(e, d)
		if err != nil {
			return nil, err
		}
		args = append(args, n)
	}
	return b.Typer().Call(jsonQueryNames[e.Name], e.Pos(), args)
}

// passing makes an object of the path's variables. PostgreSQL compares those that are times as such, which a string of JSON isn't.
func (b *Binder) passing(e *syntax.JsonQuery) (*tree.Node, error) {
	var pairs []*tree.Node
	for _, p := range e.Passing {
		v, err := b.Bind(p.Expr)
		if err != nil {
			return nil, err
		}
		if tree.IsTime(v.Type) || v.Type == record.Time {
			return nil, b.src.Unsupported(v.Pos, "pass its text, and write $"+p.Alias+".datetime() in the path", "PASSING a value of type %s is not supported", v.Type)
		}
		pairs = append(pairs, tree.Text(p.Alias, v.Pos), v)
	}
	return builtin.BuildJSON(b.Typer(), &syntax.Call{At: e.At, Name: "jsonb_build_object"}, pairs)
}

// jsonDefault is the value for an empty result, or for an error. It is computed for every row, so that it may name no column, as in PostgreSQL.
func (b *Binder) jsonDefault(e *syntax.JsonQuery, d syntax.Expr) (*tree.Node, error) {
	if d == nil {
		return tree.Null(e.Type, e.Pos()), nil
	}
	alone := &Binder{src: b.src, scope: newScope(nil), noAggs: "DEFAULT", noOver: "DEFAULT", live: b.live, params: b.params}
	n, err := alone.Bind(d)
	var f *fault.Error
	if errors.As(err, &f) && (f.GetSQLState() == syntax.StateNoColumn || f.GetSQLState() == syntax.StateNoRelation) {
		return nil, b.src.Fail(d.Pos(), syntax.StateMismatch, "use COALESCE", "DEFAULT expression of %s must not contain column references", e.Name)
	}
	if err != nil {
		return nil, err
	}
	if n.Type != record.Unknown && !plan.Castable(n.Type, e.Type) && n.Type != e.Type {
		return nil, b.src.Fail(d.Pos(), syntax.StateCannotCast, "", "cannot cast behavior expression of type %s to %s", n.Type, e.Type)
	}
	return b.Typer().CastField(n, record.Field{Name: strings.ToLower(e.Name), Type: e.Type, Declared: e.How.As}, true)
}
