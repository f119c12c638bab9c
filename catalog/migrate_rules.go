package catalog

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/proto/internalv1"
)

// keepEarlierRules marks the objects whose behavior 0.4.0 or 0.5.0 would change, when the state is raised past 0.4.0. skipped says that the
// cluster has never run that release.
func (a *application) keepEarlierRules(version uint32, skipped bool) {
	if a.st.Version > release04 || version <= release04 {
		return
	}
	a.keepJavaScriptNumbers(skipped)
	for at, s := range a.st.Streams {
		var columns []uint32
		for i, c := range s.Stream.Columns {
			if c.Json {
				columns = append(columns, cmp.Or(c.Number, uint32(i+1)))
			}
		}
		if !skipped || s.Stream.Id >= a.st.MigratedBelow {
			columns = nil
		}
		if generated := UncorrectedColumns(a.st, s); (columns != nil || generated != nil) && !isLane(s) {
			def := editStream(s)
			def.JsonbColumns, def.UncorrectedColumns = columns, generated
			a.setStream(at, def)
		}
	}
}

// UncorrectedColumns returns the numbers of the generated columns, including those of expression indexes, whose stored values follow the rules
// of 0.4.0. New rows must follow them too.
func UncorrectedColumns(st *internalv1.ClusterState, s *internalv1.StreamDef) (numbers []uint32) {
	if st.Version > release04 {
		return s.UncorrectedColumns
	}
	for i, c := range s.Stream.Columns {
		if c.Generated != "" {
			numbers = append(numbers, cmp.Or(c.Number, uint32(i+1)))
		}
	}
	return numbers
}

// keepJavaScriptNumbers sets FunctionDef.NoBigint. 0.4.0 did not record when it replaced a function, so after that release only the copy in an
// older view proves that a definition is old.
func (a *application) keepJavaScriptNumbers(skipped bool) {
	type definition struct {
		id  uint64
		sql string
	}
	old := map[definition]bool{}
	for _, v := range a.st.Views {
		for _, f := range v.Calls {
			if v.Id < a.st.MigratedBelow {
				old[definition{f.Id, f.Sql}] = true
			}
		}
	}
	for at, f := range a.st.Functions {
		if skipped && f.Id < a.st.MigratedBelow || old[definition{f.Id, f.Sql}] {
			a.editFunction(at).NoBigint = true
		}
	}
	for at, v := range a.st.Views {
		for i, f := range v.Calls {
			if old[definition{f.Id, f.Sql}] {
				a.editView(at).Calls[i].NoBigint = true
			}
		}
	}
}

// keptJSONBColumns returns StreamDef.JsonbColumns without the columns whose type an ALTER has set.
func keptJSONBColumns(def *internalv1.StreamDef, changes []*internalv1.ColumnChange) (kept []uint32) {
	for i, c := range def.Stream.Columns {
		set := slices.ContainsFunc(changes, func(ch *internalv1.ColumnChange) bool { return ch.Column == c.Name && ch.GetSetJson() })
		if number := cmp.Or(c.Number, uint32(i+1)); c.Json && !set && slices.Contains(def.JsonbColumns, number) {
			kept = append(kept, number)
		}
	}
	return kept
}
