package plan

import (
	_ "embed"
	"fmt"
	"reflect"
	"strings"
	"sync"

	"github.com/millrace/millrace/record"
)

// previousVocabulary lists what plans of the previous release can contain, one term per line. TestPreviousVocabulary generates it when a release is made.
//
//go:embed previous_vocabulary.txt
var previousVocabulary string

var previousTerms = sync.OnceValue(func() map[string]bool {
	terms := map[string]bool{}
	for line := range strings.Lines(previousVocabulary) {
		terms[strings.TrimSpace(line)] = true
	}
	return terms
})

// NewFeature names an operator, option or function of the plan that the previous release does not know, for use in an error message. It returns "" if
// there is none. A node of that release would ignore an unknown field and compute a wrong result, so it must not receive such a plan.
//
// A field with the tag upgrade:"optional" is exempt. Ignoring it must not change any result.
func (p *Plan) NewFeature() string {
	if p.Version != AdHocVersion && p.HasExpr(func(e Expr) bool { return isCastToReal(e.Func, e.Args) && e.missing == 0 }) {
		return "a cast to REAL in a view" // the nodes would round it differently
	}
	return newFeature(reflect.ValueOf(p), previousTerms())
}

func newFeature(v reflect.Value, known map[string]bool) string {
	switch t := v.Type(); {
	case v.IsZero() || t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Uint8:
	case t.Kind() == reflect.Pointer:
		return newFeature(v.Elem(), known)
	case t.Kind() == reflect.Slice:
		for i := range v.Len() {
			if feature := newFeature(v.Index(i), known); feature != "" {
				return feature
			}
		}
	case t.PkgPath() != reflect.TypeFor[Plan]().PkgPath():
	case t.Kind() == reflect.String && !known[t.Name()+" "+v.String()]:
		return fmt.Sprintf("the operation %q", v.String())
	case t.Kind() == reflect.Struct:
		return newField(v, known)
	}
	return ""
}

// newField is newFeature for a struct.
func newField(v reflect.Value, known map[string]bool) string {
	e, _ := reflect.TypeAssert[Expr](v)
	if e.Kind == ExprCall && e.isNewOverload(known) {
		return fmt.Sprintf("the function %q", e.Func)
	}
	for i := range v.NumField() {
		f, value := v.Type().Field(i), v.Field(i)
		key, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		if !f.IsExported() || key == "-" || f.Tag.Get("upgrade") == "optional" || value.IsZero() {
			continue
		}
		if !known["field "+v.Type().Name()+"."+f.Name] {
			return fmt.Sprintf("the plan option %q", key)
		}
		// A JavaScript call has the name that the user gave the function.
		if name, ok := reflect.TypeAssert[string](value); ok && e.Kind != ExprJavaScript && (f.Name == "Func" || v.Type() == reflect.TypeFor[WindowFunc]()) {
			if !known["name "+name] {
				return fmt.Sprintf("the function %q", name)
			}
		}
		if feature := newFeature(value, known); feature != "" {
			return feature
		}
	}
	return ""
}

// isNewOverload reports whether a call uses a signature that is not among the known terms.
func (e Expr) isNewOverload(known map[string]bool) bool {
	types := make([]record.Type, len(e.Args))
	for i, arg := range e.Args {
		types[i] = arg.Type
	}
	// Polymorphic functions are not in the table, and are identified by their names alone.
	called := signature(e.Func, types)
	for _, f := range Overloads(e.Func) {
		if f.Signature() == called {
			return !known["function "+called]
		}
	}
	return false
}
