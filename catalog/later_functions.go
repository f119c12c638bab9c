package catalog

import (
	"slices"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/access"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
)

// Stored SQL text is bound at each use, so a new overload could change what it computes. Views and functions with dependencies call only the functions
// that they depend on. The other texts have no such list, and record the functions that they must ignore.

// hideFromEarlierCalls keeps a function that has just got its name out of the existing calls of that name.
func hideFromEarlierCalls(w *workingState, cmd header, f *internalv1.FunctionDef) {
	if !cmd.has(laterFunctionsAreHidden) {
		return
	}
	calls := depgraph.CallPattern(w.st, f.Name)
	for at, s := range w.st.Streams {
		texts := slices.DeleteFunc(expressionsOf(s), func(text string) bool { return !calls.MatchString(text) })
		if len(texts) == 0 || isLane(s) {
			continue
		}
		def := editStream(s)
		def.LaterFunctions = slices.DeleteFunc(def.LaterFunctions, func(l *internalv1.LaterFunction) bool { return functionIndex(w.st, l.Function) < 0 })
		for _, text := range texts {
			def.LaterFunctions = append(def.LaterFunctions, &internalv1.LaterFunction{Expression: text, Function: f.Id})
		}
		setStream(w, at, def)
	}
	// As in PostgreSQL, a body in quotes sees new overloads, but only those whose owner could replace that body anyway.
	policy := access.NewPolicy(w.st.Access)
	owner := policy.Owner(access.Object{Class: access.Relation, Name: f.Name})
	if owner == 0 || policy.RoleByID(owner).GetSuperuser() {
		return
	}
	for at, caller := range w.st.Functions {
		if calls.MatchString(caller.Sql+" "+caller.Body) && !policy.Member(owner, policy.Owner(access.Object{Class: access.Relation, Name: caller.Name})) {
			def := w.editFunction(at)
			def.LaterFunctions = append(slices.DeleteFunc(def.LaterFunctions, func(id uint64) bool { return id == f.Id || functionIndex(w.st, id) < 0 }), f.Id)
		}
	}
}

// expressionsOf returns the texts of the defaults, generated columns, checks and index predicates of a stream or table.
func expressionsOf(s *internalv1.StreamDef) (texts []string) {
	for _, c := range s.Stream.Columns {
		texts = append(texts, c.Default, c.Generated)
	}
	for _, c := range s.Stream.Checks {
		texts = append(texts, c.Expression)
	}
	for _, u := range s.Uniques {
		texts = append(texts, u.Where.GetExpression())
	}
	return slices.DeleteFunc(texts, func(text string) bool { return text == "" })
}

// keptLaterFunctions returns the entries of def for the expressions that an ALTER has neither dropped nor defined again. old is the stream before it.
func keptLaterFunctions(def *internalv1.StreamDef, old *streamv1.Stream, changes []*internalv1.ColumnChange) (kept []*internalv1.LaterFunction) {
	current := map[string]string{} // the new texts by the old ones
	for _, text := range expressionsOf(def) {
		current[text] = text
	}
	for _, ch := range changes {
		delete(current, ch.GetSetDefault())
		for _, was := range old.Checks {
			if at := slices.IndexFunc(def.Stream.Checks, func(c *millracev1.Check) bool { return c.Name == was.Name }); at >= 0 && ch.GetRename() != "" {
				current[was.Expression] = def.Stream.Checks[at].Expression
			}
		}
	}
	for _, l := range def.LaterFunctions {
		if text, ok := current[l.Expression]; ok {
			kept = append(kept, &internalv1.LaterFunction{Expression: text, Function: l.Function})
		}
	}
	return kept
}
