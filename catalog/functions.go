package catalog

import (
	"regexp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// A function is identified by its name and argument types. Views record their dependencies on functions. The expressions of columns and constraints do
// not, so their texts are searched for calls.

const (
	kindFunction = internalv1.ObjectKind_OBJECT_KIND_FUNCTION

	sqlNoFunction = "42883"
	// maxSignature bounds a function's name with the types of its arguments, in bytes.
	maxSignature = 8192
)

func (a *application) function(id uint64) int {
	return slices.IndexFunc(a.st.Functions, func(f *internalv1.FunctionDef) bool { return f.Id == id })
}

func (a *application) editFunction(at int) *internalv1.FunctionDef {
	def := proto.CloneOf(a.st.Functions[at])
	a.st.Functions = slices.Clone(a.st.Functions)
	a.st.Functions[at] = def
	a.changed = true
	return def
}

func (a *application) createFunction(c *internalv1.CreateFunction) error {
	if c.Def == nil || !strings.HasSuffix(c.Def.Name, ")") {
		return fault.New(fault.Invalid, "the function has no definition")
	}
	objs := objects(a.st)
	if err := a.checkReads(kindFunction, c.Def.Name, nil, c.Def.DependsOn, objs); err != nil {
		return err
	}
	old, there := objectNamed(objs, c.Def.Name)
	switch {
	case there && !c.Replace:
		return fault.SQL(fault.Exists, "42723", "function %q already exists with same argument types", c.Def.Name)
	case there && reaches(objs, c.Def.DependsOn, old.id):
		return fault.SQL(fault.Unsupported, "0A000", "function %q calls itself: recursion is not supported", c.Def.Name)
	case there && proto.Size(c.Def) > maxDefinition:
		return fault.New(fault.TooLarge, "the definition of %q has %d bytes, but the limit is %d", c.Def.Name, proto.Size(c.Def), maxDefinition)
	case there:
		was := a.st.Functions[a.function(old.id)]
		for _, f := range a.withCallers(was) {
			if user := a.storedUseOf(f); user != "" && was.Body != c.Def.Body {
				return fault.SQL(fault.Conflict, sqlDependents, "cannot change function %q because %s was computed with it; drop that first, or create a function with another name", was.Name, user).
					WithReason(ReasonDependents)
			}
		}
		def := a.editFunction(a.function(old.id))
		def.LaterFunctions = nil
		def.Sql, def.Body, def.DependsOn, def.Reads = c.Def.Sql, c.Def.Body, slices.Clone(c.Def.DependsOn), nil
		a.res.ObjectId = old.id
		return nil
	}
	id, done, err := a.newObject(kindFunction, c.Def.Name, proto.Size(c.Def), false)
	if done {
		return err
	}
	def := proto.CloneOf(c.Def)
	def.Id = id
	a.st.Functions = append(slices.Clip(a.st.Functions), def)
	a.hideFromEarlierCalls(def)
	return nil
}

// dropFunctions removes functions from the state, and fails if a table still calls one.
func (a *application) dropFunctions(drop map[uint64]bool) error {
	for _, f := range a.st.Functions {
		if !drop[f.Id] {
			continue
		}
		if user := a.callerOf(f); user != "" {
			return fault.SQL(fault.Conflict, sqlDependents, "cannot drop function %q because %s calls it; change that first", f.Name, user).WithReason(ReasonDependents)
		}
		a.changed = true
	}
	a.st.Functions = slices.DeleteFunc(slices.Clone(a.st.Functions), func(f *internalv1.FunctionDef) bool { return drop[f.Id] })
	return nil
}

// callerOf describes a column, constraint or index that may call a function, or returns "".
func (a *application) callerOf(f *internalv1.FunctionDef) string {
	if user := a.storedUseOf(f); user != "" {
		return user
	}
	calls := a.callsOf(f.Name)
	for _, s := range a.st.Streams {
		for _, c := range s.Stream.Columns {
			if calls.MatchString(c.Default) && mayCall(s, c.Default, f.Id) {
				return "the default of column " + quote(c.Name) + " of " + quote(s.Stream.Name)
			}
		}
	}
	return ""
}

// storedUseOf describes a generated column, constraint or index whose stored data depends on a function, or returns "".
func (a *application) storedUseOf(f *internalv1.FunctionDef) string {
	calls := a.callsOf(f.Name)
	for _, s := range a.st.Streams {
		for _, c := range s.Stream.Columns {
			if calls.MatchString(c.Generated) && mayCall(s, c.Generated, f.Id) {
				return "column " + quote(c.Name) + " of " + quote(s.Stream.Name)
			}
		}
		for _, c := range s.Stream.Checks {
			if calls.MatchString(c.Expression) && mayCall(s, c.Expression, f.Id) {
				return "constraint " + quote(c.Name) + " of " + quote(s.Stream.Name)
			}
		}
		for _, u := range s.Uniques {
			if calls.MatchString(u.Where.GetExpression()) && mayCall(s, u.Where.GetExpression(), f.Id) {
				return "index " + quote(u.Name) + " of " + quote(s.Stream.Name)
			}
		}
	}
	return ""
}

// withCallers returns a function and all functions that call it, directly or indirectly.
func (a *application) withCallers(f *internalv1.FunctionDef) []*internalv1.FunctionDef {
	out := []*internalv1.FunctionDef{f}
	for i := 0; i < len(out); i++ {
		calls := a.callsOf(out[i].Name)
		for _, other := range a.st.Functions {
			if !slices.Contains(out, other) && calls.MatchString(other.Body) && !slices.Contains(other.LaterFunctions, out[i].Id) {
				out = append(out, other)
			}
		}
	}
	return out
}

// callsOf returns a pattern for calls of a function in stored expressions. Those qualify every name outside the schema public.
func (a *application) callsOf(signature string) *regexp.Regexp {
	stored := signature[:strings.LastIndexByte(signature, '(')]
	schema := a.schemaPrefix(stored)
	name := `"?` + regexp.QuoteMeta(strings.TrimPrefix(stored, schema)) + `"?`
	if schema == "" {
		name = `("?public"?\s*\.\s*)?` + name
	} else {
		name = `"?` + regexp.QuoteMeta(strings.TrimSuffix(schema, ".")) + `"?\s*\.\s*` + name
	}
	return regexp.MustCompile(`(?i)(^|[^\w$."])` + name + `\s*\(`)
}

// renameFunction renames a function. Views remember the old name, but other expressions would break, so their use of it is an error.
func (a *application) renameFunction(id uint64, to string) error {
	at := a.function(id)
	if at < 0 {
		return nil
	}
	user := a.callerOf(a.st.Functions[at])
	for _, f := range a.st.Functions {
		if user == "" && slices.Contains(f.DependsOn, id) {
			user = "function " + quote(f.Name)
		}
	}
	if user != "" {
		return fault.SQL(fault.Unsupported, "0A000", "cannot rename function %q because %s calls it; create a new function, and change the caller", a.st.Functions[at].Name, user)
	}
	a.editFunction(at).Name = to
	a.hideFromEarlierCalls(a.st.Functions[at])
	return nil
}
