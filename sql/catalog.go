package sql

import (
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
)

// Catalog is what the planner knows of streams and views. It doesn't change during a call.
type Catalog interface {
	Lookup(name string) (*Object, bool)
	Names() []string // of all, for did-you-mean
}

// SinkCatalog is a Catalog that has sinks.
type SinkCatalog interface {
	// RefusedBy returns a plain view of the rows that the target of a sink has refused; nil: there is no such sink.
	RefusedBy(sink string) *Object
}

// SizeCatalog is a Catalog that knows about how large its relations are.
type SizeCatalog interface {
	// RowsOf estimates the rows of a stream, table or view. It returns 0 if it cannot tell.
	RowsOf(object uint64) int64
}

// Guard is a Catalog that checks the privileges of the session's role.
type Guard interface {
	// Allow returns an error unless the role has all the privileges on a relation, or access.Execute on a function. through is the plain view or
	// SECURITY DEFINER function whose owner's privileges count instead. It is nil if those of the session's role do.
	Allow(o *Object, want access.Privilege, through *Object) error
}

// Allow calls Guard.Allow. A catalog that is not a Guard allows everything.
func Allow(c Catalog, o *Object, want access.Privilege, through *Object) error {
	if then, old := c.(PinnedCatalog); old {
		c = then.Catalog
	}
	if g, ok := c.(Guard); ok {
		return g.Allow(o, want, through)
	}
	return nil
}

// DefinerCatalog is a Catalog that knows the owners of functions.
type DefinerCatalog interface {
	// DefinerName returns current_user within a SECURITY DEFINER function, or "" if that is the session's.
	DefinerName(function *Object) string
}

// Localized is a Catalog with the session's time zone and date style. Stored texts, such as views, defaults and constraints, always use the standard
// locale.
type Localized interface {
	Locale() *record.Locale // nil: the standard one
}

// LocaleOf returns the locale of a Localized catalog, and otherwise nil.
func LocaleOf(c Catalog) *record.Locale {
	if l, ok := c.(Localized); ok {
		return l.Locale()
	}
	return nil
}

// FindRelation looks up the relation that is named at a position. It tries the full name before the truncated one.
func FindRelation(s *syntax.Source, c Catalog, pos int, name string) (*Object, bool) {
	if l := s.LongAt(pos, name); l != nil {
		if o, ok := c.Lookup(l.Name); ok {
			return o, true
		}
	}
	return c.Lookup(name)
}

// FindWritableTable is FindRelation for the target of UPDATE, DELETE or TRUNCATE. It rejects all but tables without a connector.
func FindWritableTable(s *syntax.Source, c Catalog, name string, pos int) (*Object, error) {
	obj, ok := FindRelation(s, c, pos, name)
	switch {
	case !ok:
		return nil, s.Fail(pos, syntax.StateNoRelation, syntax.Suggest(name, c.Names()), "unknown table %q", name)
	case obj.Kind == syntax.ObjectStream:
		return nil, s.Fail(pos, syntax.StateWrongObject, "only rows of tables can be changed; use ERASE, TRUNCATE or a retention period to remove a stream's records", "%q is %s", name, obj.Kind.One())
	case obj.Kind != syntax.ObjectTable:
		return nil, s.Fail(pos, syntax.StateWrongObject, "only rows of tables can be changed", "%q is %s", name, obj.Kind.One())
	case obj.Connector != nil:
		return nil, ReadOnlyError(s, pos, obj)
	}
	return obj, nil
}

// ReadOnlyError returns the error for writing to a table that a connector fills.
func ReadOnlyError(s *syntax.Source, pos int, o *Object) error {
	return s.Fail(pos, syntax.StateWrongObject, "change the rows in the external system, or copy them: CREATE TABLE ... AS SELECT * FROM "+syntax.NameText(o.Name),
		"table %q is read-only because it is filled by its %s connector", o.Name, o.Connector.Type)
}

// FunctionCatalog is a Catalog that has user-defined functions.
type FunctionCatalog interface {
	// MadeFunctions returns those of a stored name, which differ in their arguments.
	MadeFunctions(name string) []*syntax.Function
	// NamesOf returns what names in a function's body mean that mean something else by now, as Object.Reads has it.
	NamesOf(function uint64) map[string]Former
}

// SystemCatalog is a Catalog that has PostgreSQL's: relations whose rows lie in memory at the node that was asked, and functions that know
// what only that node does. Statements read them as they read any other relation; a materialized view can't, since they differ from one
// session to the next.
type SystemCatalog interface {
	// SystemRelation returns a relation of a schema, of pg_catalog without one; nil: there is none. What a function gives is a
	// relation called name().
	SystemRelation(schema, name string) *Object
	// SystemFunction returns a function, or nil. Functions of package plan go before those of the same name.
	SystemFunction(name string) *SystemFunction
}

// Sequences takes the place of a schema in SystemRelation to find a sequence by its stored name.
const Sequences = "sequences"

// SystemFunction is a function that runs at the node that was asked.
type SystemFunction struct {
	Name string
	// Args are the types of the arguments; one of type Unknown takes any. Where a number of a relation, type or role is asked for, its name will do.
	Args     []record.Field
	Least    int // arguments that must be there
	Result   record.Field
	Nulls    bool // is called with NULLs; else NULL gives NULL
	Volatile bool // is called for each row, and not while the statement is planned
	Call     func(args []record.Value) (record.Value, error)
}

// TypeCatalog is a Catalog that has user-defined types.
type TypeCatalog interface {
	// UserType returns a type by its name as a statement has it; nil: there is none.
	UserType(name string) *syntax.UserType
}

// FindType returns the user-defined type with a name, or nil.
func FindType(c Catalog, name string) *syntax.UserType {
	if then, old := c.(PinnedCatalog); old {
		c = then.Catalog
	}
	if types, ok := c.(TypeCatalog); ok {
		return types.UserType(name)
	}
	return nil
}
