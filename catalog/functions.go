package catalog

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// A function is identified by its name and argument types. Its callers are the edges of depgraph.Calls.

const (
	kindFunction = internalv1.ObjectKind_OBJECT_KIND_FUNCTION

	sqlNoFunction = "42883"
	// maxSignature bounds a function's name with the types of its arguments, in bytes.
	maxSignature = 8192
)

func functionIndex(st *internalv1.ClusterState, id uint64) int {
	return slices.IndexFunc(st.Functions, func(f *internalv1.FunctionDef) bool { return f.Id == id })
}

func createFunction(w *workingState, cmd header, res *internalv1.CommandResult, c *internalv1.CreateFunction) error {
	if c.Def == nil || !strings.HasSuffix(c.Def.Name, ")") {
		return fault.New(fault.Invalid, "the function has no definition")
	}
	g, inputs := depgraph.Of(w.st), depgraph.InputsOf(c.Def)
	if err := checkReads(w.st, kindFunction, c.Def.Name, nil, inputs); err != nil {
		return err
	}
	old, there, _ := findObject(w.st, c.Def.Name)
	switch {
	case there && !c.Replace:
		return fault.SQL(fault.Exists, "42723", "function %q already exists with same argument types", c.Def.Name)
	case there && reaches(g, inputs, old.id):
		return fault.SQL(fault.Unsupported, "0A000", "function %q calls itself: recursion is not supported", c.Def.Name)
	case there && proto.Size(c.Def) > maxDefinition:
		return fault.New(fault.TooLarge, "the definition of %q has %d bytes, but the limit is %d", c.Def.Name, proto.Size(c.Def), maxDefinition)
	case there:
		was := w.st.Functions[functionIndex(w.st, old.id)]
		for _, f := range g.Affected(depgraph.BodyCall, old.id) {
			if user := callerOf(g, f.ID, depgraph.StoredCall); user != "" && was.Body != c.Def.Body {
				return fault.SQL(fault.Conflict, sqlDependents, "cannot change function %q because %s was computed with it; drop that first, or create a function with another name", was.Name, user).
					WithReason(ReasonDependents)
			}
		}
		def := w.editFunction(functionIndex(w.st, old.id))
		// Only ALTER FUNCTION, which keeps the body, supplies these two.
		def.LaterFunctions, def.Reads = slices.Clone(c.Def.LaterFunctions), proto.CloneOf(c.Def).Reads
		def.Sql, def.Body, def.DependsOn = c.Def.Sql, c.Def.Body, slices.Clone(inputs)
		res.ObjectId = old.id
		return nil
	}
	id, done, err := newObject(w, cmd, res, kindFunction, c.Def.Name, proto.Size(c.Def), false)
	if done {
		return err
	}
	def := proto.CloneOf(c.Def)
	def.Id = id
	w.st.Functions = append(slices.Clip(w.st.Functions), def)
	hideFromEarlierCalls(w, cmd, def)
	withholdExecute(w.privileges, cmd, def.Name)
	return nil
}

// removeFunctions removes functions from the state, and fails if a table still calls one.
func removeFunctions(w *workingState, drop dropSet) error {
	g := depgraph.Of(w.st)
	for _, f := range w.st.Functions {
		if !drop[f.Id] {
			continue
		}
		if user := callerOf(g, f.Id, depgraph.StoredCall|depgraph.DefaultCall); user != "" {
			return fault.SQL(fault.Conflict, sqlDependents, "cannot drop function %q because %s calls it; change that first", f.Name, user).WithReason(ReasonDependents)
		}
		w.changed = true
	}
	w.st.Functions = except(w.st.Functions, drop)
	return nil
}

// callerOf describes a column, constraint or index that calls a function through an edge of some kinds, or returns "".
func callerOf(g *depgraph.Graph, function uint64, kinds depgraph.Kind) string {
	edges := g.To(function, kinds)
	if len(edges) == 0 {
		return ""
	}
	e := edges[0]
	user := e.From.Noun + " " + quote(e.From.Name) + " of " + quote(g.Node(e.Dependent).Name)
	if e.Kind == depgraph.DefaultCall {
		return "the default of " + user
	}
	return user
}

// renameFunction renames a function. Views remember the old name, but other expressions would break, so their use of it is an error.
func renameFunction(w *workingState, cmd header, id uint64, to string) error {
	at := functionIndex(w.st, id)
	if at < 0 {
		return nil
	}
	g := depgraph.Of(w.st)
	user := callerOf(g, id, depgraph.StoredCall|depgraph.DefaultCall)
	for _, n := range g.Readers(id) {
		if user == "" && n.Class == depgraph.Function {
			user = n.String()
		}
	}
	if user != "" {
		return fault.SQL(fault.Unsupported, "0A000", "cannot rename function %q because %s calls it; create a new function, and change the caller", w.st.Functions[at].Name, user)
	}
	w.editFunction(at).Name = to
	hideFromEarlierCalls(w, cmd, w.st.Functions[at])
	return nil
}
