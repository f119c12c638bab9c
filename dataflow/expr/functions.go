package expr

import (
	"sync"

	"github.com/millrace/millrace/dataflow/expr/arrayfn"
	"github.com/millrace/millrace/dataflow/expr/formatfn"
	"github.com/millrace/millrace/dataflow/expr/geofn"
	"github.com/millrace/millrace/dataflow/expr/jsonfn"
	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/dataflow/expr/mathfn"
	"github.com/millrace/millrace/dataflow/expr/regexpfn"
	"github.com/millrace/millrace/dataflow/expr/textfn"
	"github.com/millrace/millrace/dataflow/expr/timefn"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// families lists all built-in functions.
var families = []kernel.Family{
	{Scalar: []map[string]kernel.Impl{compareImpls, extremeImpls, assignImpls, rowImpls}},
	mathfn.Functions(), textfn.Functions(), timefn.Functions(), formatfn.Functions(),
	jsonfn.Functions(), arrayfn.Functions(), regexpfn.Functions(), geofn.Functions(),
}

// implementation returns the scalar function with a signature.
func implementation(signature string) (kernel.Impl, bool) {
	for _, family := range families {
		for _, table := range family.Scalar {
			if f, ok := table[signature]; ok {
				return f, true
			}
		}
	}
	return kernel.Impl{}, false
}

// localImpl returns the version of a function for a locale, if the function depends on it.
func localImpl(signature string, l *record.Locale) (kernel.Impl, bool) {
	if l == nil {
		return kernel.Impl{}, false
	}
	for _, family := range families {
		if f, ok := family.Localized[signature]; ok {
			return f(l), true
		}
	}
	return kernel.Impl{}, false
}

// setFunction returns the set-returning function with a signature.
func setFunction(signature string) (kernel.SetImpl, bool) {
	for _, family := range families {
		if f, ok := family.Sets[signature]; ok {
			return f, true
		}
	}
	return kernel.SetImpl{}, false
}

// resolve finds the function called name over args, and its implementation.
func resolve(name string, args []kernel.Expression) (*overload, kernel.Impl, error) {
	all := functionsByName()
	for i := range all[name] {
		f := &all[name][i]
		if !accepts(&f.Function, args) {
			continue
		}
		if im, ok := implementation(f.signature); ok {
			return f, im, nil
		}
	}
	var types []record.Type
	for _, a := range args {
		types = append(types, a.Typ())
	}
	f := plan.Function{Name: name, Args: types}
	return nil, kernel.Impl{}, fault.SQL(fault.Unsupported, "42883", "function %s does not exist", f.Signature())
}

func accepts(f *plan.Function, args []kernel.Expression) bool {
	if len(args) != len(f.Args) && !(f.Variadic && len(args) > len(f.Args)) {
		return false
	}
	for i, a := range args {
		if a.Typ() != f.Args[min(i, len(f.Args)-1)] {
			return false
		}
	}
	return true
}

// functionsByName returns the table of functions by name.
var functionsByName = sync.OnceValue(func() map[string][]overload {
	m := make(map[string][]overload)
	for _, f := range plan.Functions() {
		m[f.Name] = append(m[f.Name], overload{f, f.Signature()})
	}
	return m
})

// overload is a function with its signature, which would otherwise be formatted for every statement.
type overload struct {
	plan.Function
	signature string
}
