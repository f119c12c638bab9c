package catalog

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/proto/internalv1"
)

// keepEarlierRules marks the objects whose behavior 0.4.0 or 0.5.0 would change, when the state is raised past 0.4.0. skipped says that the
// cluster has never run that release.
func keepEarlierRules(w *workingState, version uint32, skipped bool) {
	if w.st.Version > release04 || version <= release04 {
		return
	}
	keepJavaScriptNumbers(w, skipped)
	for at, s := range w.st.Streams {
		var columns []uint32
		for i, c := range s.Stream.Columns {
			if c.Json {
				columns = append(columns, cmp.Or(c.Number, uint32(i+1)))
			}
		}
		if !skipped || s.Stream.Id >= w.st.MigratedBelow {
			columns = nil
		}
		if generated := UncorrectedColumns(w.st, s); (columns != nil || generated != nil) && !isLane(s) {
			def := editStream(s)
			def.JsonbColumns, def.UncorrectedColumns = columns, generated
			setStream(w, at, def)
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
func keepJavaScriptNumbers(w *workingState, skipped bool) {
	type definition struct {
		id  uint64
		sql string
	}
	old := map[definition]bool{}
	for _, v := range w.st.Views {
		for _, f := range v.Calls {
			if v.Id < w.st.MigratedBelow {
				old[definition{f.Id, f.Sql}] = true
			}
		}
	}
	for at, f := range w.st.Functions {
		if skipped && f.Id < w.st.MigratedBelow || old[definition{f.Id, f.Sql}] {
			w.editFunction(at).NoBigint = true
		}
	}
	for at, v := range w.st.Views {
		for i, f := range v.Calls {
			if old[definition{f.Id, f.Sql}] {
				w.editView(at).Calls[i].NoBigint = true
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
