package bind

import (
	"slices"

	"github.com/millrace/millrace/sql/syntax"
)

// A stored text keeps the functions that its calls resolved to. Otherwise any role that may create a closer overload could change what it computes.

// candidates returns the user-defined functions that a call in the current text may resolve to.
func (b *Binder) candidates(e *syntax.Call) []*syntax.Function {
	all := b.madeFunctions()(e.Made)
	if b.src.Ignores == nil {
		return all
	}
	known := slices.DeleteFunc(slices.Clone(all), func(fn *syntax.Function) bool { return b.src.Ignores(fn.ID) })
	if len(known) > 0 || len(all) == 0 || b.calling == nil || b.calling.fn.ID == 0 || b.calling.fn.Atomic {
		return known
	}
	// A body in quotes has no dependencies, so the function that it calls may have been dropped and created again. The caller still prefers the
	// built-in functions that are not in the table of functions.
	if e.Own || !IsBuiltInName(e.Name) && functionsOfOperators[e.Name] == "" && e.Name != "uuid_generate_v4" && all[0].Aggregate == nil {
		return all
	}
	return nil
}
