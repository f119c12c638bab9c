package bind

import (
	"slices"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/sql/tree"
	"github.com/millrace/millrace/sql/typing"
)

// isUserAggregate reports whether a call means an aggregate of CREATE AGGREGATE. A name has only aggregates or only plain functions.
// Unless it is qualified, a built-in name keeps its meaning, so that an aggregate cannot change other users' queries.
func (b *Binder) isUserAggregate(e *syntax.Call) bool {
	if e.Made == "" || !e.Own && IsBuiltInName(e.Name) {
		return false
	}
	all := b.candidates(e)
	return len(all) > 0 && all[0].Aggregate != nil
}

// IsBuiltInName reports whether any built-in function, aggregate or cast has this name.
func IsBuiltInName(name string) bool {
	_, cast := syntax.TypeNames[name]
	return cast || IsReservedFunction(name) || len(plan.Overloads(name)) > 0 && typing.Callable(name)
}

// userAggregateArgs resolves the call of a user-defined aggregate, and gives agg its arguments and its definition.
func (b *Binder) userAggregateArgs(e *syntax.Call, agg *tree.Aggregate) error {
	if e.Within {
		return b.src.Fail(e.Pos(), syntax.StateWrongObject, "write ORDER BY after the arguments", "%s is not an ordered-set aggregate, so it cannot have WITHIN GROUP", e.Name)
	}
	given, err := b.givenArgs(e)
	if err != nil {
		return err
	}
	fn, _, err := b.Typer().ChooseOverload(e, b.candidates(e), given)
	if err != nil {
		return err
	}
	args, err := b.madeArguments(e, fn, given)
	if err != nil {
		return err
	}
	leave, err := b.enterFunction(fn)
	if err != nil {
		return err
	}
	defer leave()
	if agg.Fold, err = b.fold(fn); err != nil {
		return syntax.InFunction(fn.Name, err)
	}
	// The signature is among the constants, so that everything that compares aggregates tells different definitions apart.
	agg.Consts = []record.Value{{Type: record.Text, Bytes: []byte(fn.Signature())}}
	agg.Arg, agg.More, agg.Type = args[0], args[1:], agg.Fold.Result.Type
	return nil
}

// fold binds the transition function and the final function of an aggregate.
func (b *Binder) fold(fn *syntax.Function) (*tree.Fold, error) {
	def, src := fn.Aggregate, fn.Body.Src
	state := typing.FormalField(&def.State)
	call := &calling{fn: &syntax.Function{}, around: b.calling, made: b.madeFunctions(), args: []*tree.Node{tree.Argument(0, state, 0)}}
	var types []record.Type
	for i := range fn.Args {
		f := typing.FormalField(&fn.Args[i].ColumnDef)
		call.args, types = append(call.args, tree.Argument(i+1, f, 0)), append(types, f.Type)
	}
	body := b.within(fn, call)
	body.subs, body.noAggs = nil, "an aggregate's functions"

	step, strict, err := body.transition(fn.Body.Items[0].Expr.(*syntax.Call), def)
	if err != nil {
		return nil, err
	}
	final, err := body.Bind(fn.Body.Items[1].Expr)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc([]*tree.Node{step, final}, func(n *tree.Node) bool { return IsVolatile(n) || tree.Contains(n, isClock) }) {
		return nil, src.Fail(0, stateFunction, "pass the value as an argument", "the functions of an aggregate must depend only on their arguments")
	}
	init := tree.Null(state.Type, 0)
	if def.Init != nil {
		if init, err = body.initialState(*def.Init, state); err != nil {
			return nil, err
		}
	} else if strict && fn.Args[0].TypeText() != def.State.TypeText() {
		return nil, src.Fail(0, stateFunction, "add INITCOND", "must not omit initial value when transition function is strict and transition type is not compatible with input type")
	}
	result := record.Field{Type: final.Type, Declared: body.Typer().RowDeclaration(final)}
	if result.Declared.Kind == record.DeclaredNothing {
		result.Declared.Kind = body.Typer().WidthOf(final, false)
	}
	return &tree.Fold{Name: fn.Name, Init: init.Value, Strict: strict, Step: step, Final: final, Args: types, Result: result}, nil
}

func isClock(n *tree.Node) bool { return n.Kind == plan.ExprNow || n.Kind == plan.ExprTick }

// operatorFunctions are PostgreSQL's names for the functions behind operators, which its users write as SFUNC.
var operatorFunctions = map[string]string{
	"int2pl": "+", "int4pl": "+", "int8pl": "+", "float4pl": "+", "float8pl": "+", "numeric_add": "+", "interval_pl": "+",
	"int2mul": "*", "int4mul": "*", "int8mul": "*", "float4mul": "*", "float8mul": "*", "numeric_mul": "*", "textcat": "||", "jsonb_concat": "||",
}

// transition binds the call of the transition function, and reports whether the function is strict.
func (b *Binder) transition(e *syntax.Call, def *syntax.Aggregate) (step *tree.Node, strict bool, err error) {
	var call syntax.Expr = e
	if op := operatorFunctions[e.Name]; op != "" && len(e.Args) == 2 && len(b.candidates(e)) == 0 {
		call = &syntax.Operator{At: e.At, Op: op, Left: e.Args[0], Right: e.Args[1]}
	}
	if step, err = b.Bind(call); err != nil {
		return nil, false, err
	}
	if step.Type != def.State.Type {
		return nil, false, b.src.Fail(0, syntax.StateMismatch, "", "return type of transition function %s is not %s", e.Name, def.State.TypeText())
	}
	given, err := b.givenArgs(e)
	if err != nil {
		return nil, false, err
	}
	// A function that is not declared STRICT gets the rows with NULLs, even if its body then evaluates to NULL.
	if fn, _, err := b.Typer().ChooseOverload(e, b.candidates(e), given); err == nil {
		strict = fn.Strict
	} else {
		strict = tree.NullWithArgument(step, 0)
	}
	step, err = b.Typer().CastToFormal(step, typing.FormalField(&def.State))
	return step, strict, err
}

// initialState converts INITCOND to the type of the state.
func (b *Binder) initialState(text string, state record.Field) (*tree.Node, error) {
	n, err := b.Bind(&syntax.Constant{Kind: syntax.LitString, Text: text})
	if err == nil {
		n, err = b.Typer().CastToFormal(n, state)
	}
	if err != nil {
		return nil, err
	}
	if n = b.Typer().Fold(n, record.Value{Type: state.Type}); n.Kind != plan.ExprConst {
		return nil, b.src.Fail(0, stateFunction, "", "INITCOND %q is not a constant of type %s", text, state.TypeName())
	}
	return n, nil
}

// checkAggregate checks CREATE AGGREGATE, and sets the result type.
func (b *Binder) checkAggregate(fn *syntax.Function) error {
	fold, err := b.fold(fn)
	if err != nil {
		return syntax.InFunction(fn.Name, err)
	}
	if fn.Aggregate.Final != "" {
		fn.Result = syntax.ColumnDef{Type: fold.Result.Type, Limit: fold.Result.Declared}
	}
	return nil
}

// ResolveAggregate sets the result type of an aggregate that StoredFunction returned, which depends on its final function.
func ResolveAggregate(fn *syntax.Function, c sql.Catalog) error {
	return NewAnalyzer(fn.Body.Src, c, nil).binder(newScope(nil), "").checkAggregate(fn)
}
