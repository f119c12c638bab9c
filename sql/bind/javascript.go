package bind

import (
	"github.com/millrace/millrace/internal/javascript"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/builtin"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
	"github.com/millrace/millrace/sql/typing"
)

// callJavaScript returns the call of a JavaScript function. The script's result is JSON, which ordinary expressions convert to the declared type.
func (b *Binder) callJavaScript(fn *syntax.Function, args []*tree.Node, pos int) (*tree.Node, error) {
	formals := make([]*tree.Node, len(args))
	signature := javascript.Signature{Result: scriptType(typing.FormalField(&fn.Result))}
	for i := range fn.Args {
		signature.Args = append(signature.Args, scriptType(typing.FormalField(&fn.Args[i].ColumnDef)))
	}
	passed := []*tree.Node{tree.Text(signature.Prefix(fn.JavaScriptSource()), pos)}
	for i := range fn.Args {
		formals[i] = tree.Argument(i, typing.FormalField(&fn.Args[i].ColumnDef), pos)
		value := formals[i]
		if value.Type.Elem() == record.Row { // a row's value does not contain the names of its fields
			var err error
			if value, err = b.Typer().ToJSON(value, pos); err != nil {
				return nil, err
			}
		}
		passed = append(passed, value)
	}
	call := tree.New(plan.ExprJavaScript, record.JSONB, pos, passed...)
	call.Func = fn.Name

	result := typing.FormalField(&fn.Result)
	n, err := builtin.FieldFromJSON(b.Typer(), result, tree.Argument(0, record.Field{Type: record.JSONB}, pos), tree.Text("result", pos))
	if err == nil {
		n, err = b.Typer().CastToFormal(n, result)
	}
	if err != nil {
		return nil, syntax.InFunction(fn.Name, err)
	}
	return tree.Bind(strictly(fn, tree.Bind(n, pos, call), formals, pos), pos, args...), nil
}

func scriptType(f record.Field) javascript.Type {
	t := javascript.Type{Name: f.Name, Kind: f.Type.Elem().String(), Array: f.Type.IsArray()}
	for _, field := range f.Declared.Fields {
		t.Fields = append(t.Fields, scriptType(field))
	}
	return t
}
