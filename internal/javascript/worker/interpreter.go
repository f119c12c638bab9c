package worker

import (
	_ "embed"
	"errors"
	"fmt"
	"time"

	"github.com/dop251/goja"
	"github.com/dop251/goja/ast"
	"github.com/dop251/goja/parser"

	"github.com/millrace/millrace/internal/javascript"
)

//go:embed prelude.js
var prelude string

//go:embed values.js
var values string

const (
	maxCallDepth = 2000 // nested JavaScript calls
	maxCompiled  = 256  // cached functions
)

// interpreter runs the functions of all users. They cannot affect each other, because everything that they share is frozen.
type interpreter struct {
	vm       *goja.Runtime
	adapt    goja.Callable // the value of prelude.js
	typed    goja.Callable // the value of values.js
	compiled map[string]goja.Value
}

func newInterpreter() *interpreter {
	vm := goja.New()
	vm.SetMaxCallStackSize(maxCallDepth)
	// Source maps would make the parser read the files that a comment names.
	vm.SetParserOptions(parser.WithDisableSourceMaps)
	// A view is recomputed after a failover, so a result may depend only on the arguments.
	vm.SetTimeSource(func() time.Time {
		panic(vm.NewTypeError("the current time is not available; pass now() as an argument"))
	})
	vm.SetRandSource(func() float64 { panic(vm.NewTypeError("Math.random is not available; pass random() as an argument")) })
	value, err := vm.RunString(prelude)
	if err != nil {
		panic(err)
	}
	adapt, _ := goja.AssertFunction(value)
	if value, err = vm.RunString(values); err != nil {
		panic(err)
	}
	typed, _ := goja.AssertFunction(value)
	return &interpreter{vm: vm, adapt: adapt, typed: typed, compiled: map[string]goja.Value{}}
}

// compile returns a function from a JSON array of arguments to the JSON object with the result.
func (in *interpreter) compile(f *javascript.Function) (func(args string) (string, error), error) {
	key, signature := fmt.Sprint(f.Args, f.Source), javascript.SignatureOf(f.Source)
	adapted := in.compiled[key]
	if adapted == nil {
		fn, err := in.evaluate(f.Source)
		if err != nil {
			return nil, err
		}
		conversions := make([]any, len(f.Args))
		for i, c := range f.Args {
			conversions[i] = string(c)
		}
		if signature != "" {
			adapted, err = in.typed(goja.Undefined(), fn, in.vm.ToValue(signature))
		} else {
			adapted, err = in.adapt(goja.Undefined(), fn, in.vm.NewArray(conversions...))
		}
		if err != nil {
			return nil, err
		}
		if len(in.compiled) == maxCompiled {
			clear(in.compiled)
		}
		in.compiled[key] = adapted
	}
	call, _ := goja.AssertFunction(adapted)
	return func(args string) (string, error) {
		if signature != "" {
			args = quoteLongNumbers(args)
		}
		value, err := call(goja.Undefined(), in.vm.ToValue(args))
		if err != nil {
			return "", in.describe(err)
		}
		result := value.String()
		if signature != "" {
			result = unquoteNumbers(result)
		}
		if len(result) > javascript.MaxResultBytes {
			return "", fmt.Errorf("its result exceeds %d MiB", javascript.MaxResultBytes>>20)
		}
		return result, nil
	}, nil
}

// evaluate returns the function that source defines.
func (in *interpreter) evaluate(source string) (goja.Value, error) {
	tree, err := parser.ParseFile(nil, "body", "("+source+")", 0, parser.WithDisableSourceMaps)
	if err != nil {
		return nil, err
	}
	// A body with unbalanced braces could end the function early, and create a closure that keeps state between calls.
	function := onlyFunction(tree)
	if function == nil {
		return nil, errors.New("the body has unbalanced braces")
	}
	if onlyDeclares(function) { // other systems call the declared function; here every result would be NULL
		return nil, errors.New("the body declares a function but never calls it; write that function's statements as the body, or add a return statement that calls it")
	}
	program, err := goja.CompileAST(tree, true)
	if err != nil {
		return nil, err
	}
	return in.vm.RunProgram(program)
}

// onlyFunction returns the function literal that is the whole program, or nil.
func onlyFunction(tree *ast.Program) *ast.FunctionLiteral {
	if len(tree.Body) != 1 {
		return nil
	}
	statement, ok := tree.Body[0].(*ast.ExpressionStatement)
	if !ok {
		return nil
	}
	function, _ := statement.Expression.(*ast.FunctionLiteral)
	return function
}

// onlyDeclares reports whether a function's body declares a function and has no statement that could return a value.
func onlyDeclares(function *ast.FunctionLiteral) (declares bool) {
	for _, statement := range function.Body.List {
		switch statement.(type) {
		case *ast.FunctionDeclaration:
			declares = true
		case *ast.EmptyStatement, *ast.LexicalDeclaration, *ast.VariableStatement:
		default:
			return false
		}
	}
	return declares
}

// describe returns the message of a failed call without the stack trace, whose positions include the prelude's.
func (in *interpreter) describe(err error) error {
	var overflow *goja.StackOverflowError
	var thrown *goja.Exception
	switch {
	case errors.As(err, &overflow):
		return fmt.Errorf("calls are nested more than %d levels deep", maxCallDepth)
	case errors.As(err, &thrown):
		// Converting the thrown value runs the script's code, which may throw again.
		message := "an exception that cannot be converted to a string"
		in.vm.Try(func() { message = thrown.Value().String() })
		return errors.New(message)
	}
	return err
}
