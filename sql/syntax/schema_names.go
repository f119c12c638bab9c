package syntax

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/token"
)

// The catalog has one namespace. What is in a schema is stored there with the schema's name and a dot in front, and what is in public as it is. Parse puts
// stored names into the tree, so that nothing behind it knows of schemas and of search_path.

// TemporarySchema is what a session calls the schema of its temporary tables.
const TemporarySchema = "pg_temp"

// StoredName returns the name under which the catalog has what is in a schema.
func StoredName(schema, name string) string {
	if schema == "" || schema == PublicSchema {
		return name
	}
	return schema + "." + name
}

// MaxStoredName bounds the stored names of what isn't a stream, whose parts have MaxNameBytes at most.
const MaxStoredName = 2*MaxNameBytes + 1

// SplitName takes a stored name apart. exists tells whether there is a schema of a name; where there is none, a dot is a part of the name.
func SplitName(stored string, exists func(schema string) bool) (schema, name string) {
	if schema, name, ok := strings.Cut(stored, "."); ok && name != "" && schema != PublicSchema && exists(schema) {
		return schema, name
	}
	return PublicSchema, stored
}

// Names is what a session knows of schemas, for the texts that its client writes. All may change from one statement to the next; see parser.Current.
type Names interface {
	// HasSchema tells whether there is a schema, those of PostgreSQL's catalog included.
	HasSchema(name string) bool
	// Existing returns the stored name of the relation that is meant by a name without a schema. Of one that isn't there it is a name that nothing has.
	Existing(name string) string
	// Creating returns the schema in which is made what is named without one; empty: there is none.
	Creating() string
	// Temporary returns the schema that pg_temp means; empty: there can be no temporary tables.
	Temporary() string
	// Function returns the stored name of the functions that are meant by a name without a schema, which may be built in.
	Function(name string) string
	// Functions returns those that somebody has made.
	Functions() *Functions
}

// NameRef is an occurrence of the name of a relation, type or function in a text.
type NameRef struct {
	From, To     int    // bytes of the text
	Schema, Name string // as they are written
	Use          NameUse
	Literal      bool   // the name is inside a string literal
	reads        bool   // of a function: it reads something
	Stored       string // the result of Source.Resolve
}

// NameUse is the way in which a statement uses a name. It decides how search_path applies.
type NameUse uint8

// The ways in which a statement uses a name. If a position is resolved twice, the later constant wins.
const (
	NameRead           NameUse = iota // in a query, or a change of rows
	NameType                          // in a cast, where it may be the row type of a relation
	NameChanged                       // in ALTER, DROP and others
	NameIfExists                      // with IF EXISTS
	NameNew                           // of a new object
	NameTemporary                     // of a new temporary table
	NameCalled                        // of a function
	NameCalledIfExists                // of a function, with IF EXISTS
)

// meaning is the stored name that n has.
func (n *NameRef) meaning(names Names) string {
	switch {
	case names == nil:
	case n.Schema == TemporarySchema, n.Schema == "" && n.Use == NameTemporary:
		return StoredName(names.Temporary(), n.Name)
	case n.Schema != "":
	case n.Use == NameNew:
		return StoredName(names.Creating(), n.Name)
	case n.Use >= NameCalled:
		return names.Function(n.Name)
	case n.Use == NameType: // a relation that is not on the search path does not hide a type
		return strings.TrimPrefix(names.Existing(n.Name), "pg_catalog.")
	default:
		return names.Existing(n.Name)
	}
	return StoredName(n.Schema, n.Name)
}

// Resolve returns the stored name that a reference denotes, and records the reference.
func (s *Source) Resolve(n NameRef) string {
	n.Stored = n.meaning(s.Names)
	if s.Names == nil {
		return n.Stored
	}
	n.reads = n.Use >= NameCalled && s.Names.Functions().Reads(n.Stored)
	at, there := slices.BinarySearchFunc(s.namings, n.From, func(o NameRef, from int) int { return o.From - from })
	if !there {
		s.namings = slices.Insert(s.namings, at, n)
	} else if n.Use >= s.namings[at].Use {
		s.namings[at] = n
	}
	return n.Stored
}

// within returns the names that stand between two positions.
func (s *Source) within(from, to int) []NameRef {
	find := func(pos int) int {
		at, _ := slices.BinarySearchFunc(s.namings, pos, func(o NameRef, pos int) int { return o.From - pos })
		return at
	}
	return s.namings[find(from):find(to)]
}

// Stored returns a part of the text as it is kept: relations have their schemas, so that it means the same to who has another search_path.
func (s *Source) Stored(from, to int) string {
	var out strings.Builder
	at := from
	for _, n := range s.within(from, to) {
		if n.Stored == StoredName(n.Schema, n.Name) {
			continue
		}
		name := NameText(n.Stored)
		if schema, ok := strings.CutSuffix(n.Stored, "."+n.Name); ok {
			name = NameText(schema) + "." + NameText(n.Name)
		}
		if n.Literal {
			name = LiteralText(n.Stored)
		}
		out.WriteString(s.Text[at:n.From] + name)
		at = n.To
	}
	if at == from {
		return s.Text[from:to]
	}
	return out.String() + s.Text[at:to]
}

// Bare returns the name of a table or stream that is made, within its schema.
func (s *CreateStream) Bare() string {
	at, ok := slices.BinarySearchFunc(s.Src.tokens, s.NameAt, func(t token.Token, pos int) int { return t.From - pos })
	if ok {
		if name := Identifier(s.Src.Text[s.Src.tokens[at].From:s.Src.tokens[at].To]); strings.HasSuffix(s.Name, "."+name) {
			return name
		}
	}
	return s.Name
}

// Written tells whether the relation that is named at a position is written as name, without a schema.
func (s *Source) Written(at int, name string) bool {
	return slices.ContainsFunc(s.within(at, at+1), func(n NameRef) bool { return n.Schema == "" && n.Name == name })
}

// base gives access to the Base of a Statement of any type.
func (s *Base) base() *Base { return s }

// otherwise tells whether any of named means another relation by now.
func otherwise(named []NameRef, names Names) bool {
	return slices.ContainsFunc(named, func(n NameRef) bool {
		return n.meaning(names) != n.Stored || n.Use >= NameCalled && n.reads != names.Functions().Reads(n.Stored)
	})
}

// Share lets others run the statement of a text besides the session that has parsed it, if it may be kept for them: with Means they see whether it is as they
// would have parsed it. Only statements that nobody changes are.
func Share(list []Statement) bool {
	if len(list) != 1 {
		return false
	}
	switch list[0].(type) {
	case *Select, *Insert, *Update, *Delete:
	default:
		return false
	}
	src := list[0].(interface{ base() *Base }).base().Src
	if src.apart {
		return false
	}
	src.Names = nil
	return true
}

// Means tells whether the names in a statement that is shared are what names says.
func Means(st Statement, names Names) bool {
	return !otherwise(st.(interface{ base() *Base }).base().Src.namings, names)
}

// ValuesOf returns the values of a statement's parameters.
func ValuesOf(st Statement) []record.Value {
	if e, ok := st.(*ExplainStatement); ok && e.Statement != nil {
		return ValuesOf(e.Statement)
	}
	if b, ok := st.(interface{ base() *Base }); ok {
		return b.base().Params
	}
	return nil
}

// missingSchema is the error for a name whose schema isn't there; nil: it is, or needn't be.
func (s *Source) missingSchema(n *NameRef, names Names) error {
	switch {
	case n.Use == NameNew && IsSystemSchema(n.Schema):
		return s.Fail(n.From, stateDenied, "omit the schema name", "permission denied to create %q", n.Schema+"."+n.Name)
	case n.Schema == "" && n.Use == NameNew && names.Creating() == "":
		return s.Fail(n.From, stateNoSchema, "", "no schema has been selected to create in")
	case n.Use == NameTemporary && n.Schema != "" && n.Schema != TemporarySchema:
		return s.Fail(n.From, StateBadTable, "omit the schema name", "cannot create temporary relation in non-temporary schema")
	case (n.Use == NameTemporary || n.Schema == TemporarySchema) && names.Temporary() == "" && (n.Use == NameNew || n.Use == NameTemporary):
		return s.Unsupported(n.From, "connect with a PostgreSQL client", "temporary tables are not supported in a session that lasts for only one statement")
	case n.Schema == "" || n.Schema == TemporarySchema || names.HasSchema(n.Schema):
		return nil
	case n.Use == NameRead:
		return s.Fail(n.From, StateNoRelation, "", "relation %q does not exist", n.Schema+"."+n.Name)
	case n.Use == NameIfExists && (s.Known == nil || !s.Known(n.Stored)), n.Use == NameCalledIfExists:
		return nil
	}
	return s.Fail(n.From, stateNoSchema, "", "schema %q does not exist", n.Schema)
}

// InSchemaOf returns the stored name of an object in the same schema as a resolved reference.
func InSchemaOf(n NameRef, name string) string {
	return strings.TrimSuffix(n.Stored, n.Name) + name
}

// Rescan returns a new source with the tokens of one statement if a name in it now denotes another object than when it was parsed, and otherwise nil. It
// fails if the statement needs a schema that does not exist.
func Rescan(st Statement, names Names) (*Source, error) {
	b, ok := st.(interface{ base() *Base })
	if !ok || b.base().Src == nil || !b.base().Src.resolved || names == nil {
		return nil, nil
	}
	base := b.base()
	src := base.Src
	named := src.within(base.From, base.To)
	for i := range named {
		if err := src.missingSchema(&named[i], names); err != nil {
			return nil, err
		}
	}
	if !otherwise(named, names) {
		return nil, nil
	}
	return ScanAgain(st, names)
}

// ScanAgain returns a new source with the tokens of one parsed statement.
func ScanAgain(st Statement, names Names) (*Source, error) {
	base := st.(interface{ base() *Base }).base()
	src := base.Src
	again := &Source{Text: src.Text, Known: src.Known, Names: names, database: src.database, resolved: true}
	tokens, err := again.Scan()
	if err != nil {
		return nil, err
	}
	tokens = slices.DeleteFunc(tokens, func(t token.Token) bool { return t.From < base.From || t.To > base.To })
	again.tokens = tokens
	again.findLong(tokens)
	return again, nil
}

// SetValues sets the parameter values of a statement that is not shared.
func SetValues(st Statement, values []record.Value) {
	st.(interface{ base() *Base }).base().Params = values
}
