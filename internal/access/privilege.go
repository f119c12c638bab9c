package access

import (
	"slices"
	"strings"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Privilege is a set of what a role may do with an object. The bits are stored.
type Privilege uint32

const (
	Select     Privilege = 1 << iota // queries, subscriptions, reading a log
	Insert                           // INSERT, COPY, appending records
	Update                           //
	Delete                           //
	Truncate                         //
	References                       // known for the sake of GRANT ALL
	Trigger                          // likewise
	Create                           // objects in a schema
	Usage                            // of a schema, or of a connection for a source or sink
	Execute                          // of a function
	// NoExecute, in a grant to PUBLIC, records that PUBLIC has lost EXECUTE. PUBLIC has it on a function without such a grant.
	NoExecute
)

var privilegeNames = []string{"SELECT", "INSERT", "UPDATE", "DELETE", "TRUNCATE", "REFERENCES", "TRIGGER", "CREATE", "USAGE", "EXECUTE"}

// String lists the privileges as GRANT has them.
func (p Privilege) String() string {
	var out []string
	for i, name := range privilegeNames {
		if p&(1<<i) != 0 {
			out = append(out, name)
		}
	}
	return strings.Join(out, ", ")
}

// OnColumns is like String, with the columns after each privilege. An empty name stands for the whole object.
func (p Privilege) OnColumns(names ...string) string {
	if len(names) == 0 || names[0] == "" {
		return p.String()
	}
	quoted := make([]string, len(names))
	for i, name := range names {
		quoted[i] = Quoted(name)
	}
	list := " (" + strings.Join(quoted, ", ") + ")"
	return strings.ReplaceAll(p.String(), ",", list+",") + list
}

// ParsePrivilege is the inverse for one privilege, in any case; 0: there is none of that name.
func ParsePrivilege(name string) Privilege {
	for i, known := range privilegeNames {
		if strings.EqualFold(name, known) {
			return 1 << i
		}
	}
	return 0
}

// Class is a kind of objects that privileges are granted on.
type Class = internalv1.ObjectClass

const (
	Relation   = internalv1.ObjectClass_OBJECT_CLASS_RELATION
	Schema     = internalv1.ObjectClass_OBJECT_CLASS_SCHEMA
	Connection = internalv1.ObjectClass_OBJECT_CLASS_CONNECTION
	Dashboard  = internalv1.ObjectClass_OBJECT_CLASS_DASHBOARD
)

// All returns the privileges that a class of objects has: what ALL PRIVILEGES grants.
func All(c Class) Privilege {
	switch c {
	case Relation:
		return Select | Insert | Update | Delete | Truncate | References | Trigger
	case Schema:
		return Create | Usage
	case Connection:
		return Usage
	case Dashboard:
		return Select | Update
	}
	return 0
}

// Object is what a privilege is asked for.
type Object struct {
	Class Class
	Name  string
	Kind  string // as messages call it: table, view, stream, ...; empty: by its class
}

// Public is the schema that all relations are in.
var Public = Object{Class: Schema, Name: "public"}

// String is the object as messages name it.
func (o Object) String() string { return o.kind() + " " + printableName(o.Name) }

// Noun is what messages call an object of this kind.
func (o Object) Noun() string { return o.kind() }

func (o Object) kind() string {
	switch {
	case o.Kind != "":
		return o.Kind
	case o.Class == Schema:
		return "schema"
	case o.Class == Connection:
		return "connection"
	case o.Class == Dashboard:
		return "dashboard"
	}
	return "relation"
}

// target is the object as GRANT names it.
func (o Object) target() string {
	switch o.Class {
	case Schema:
		return "SCHEMA " + Quoted(o.Name)
	case Connection:
		return "FOREIGN SERVER " + Quoted(o.Name)
	case Dashboard:
		return "DASHBOARD " + Quoted(o.Name)
	}
	if o.isFunction() {
		return "FUNCTION " + printableName(o.Name)
	}
	return Quoted(o.Name)
}

// Quoted is a name as statements have it.
func Quoted(name string) string {
	plain := name != "" && name[0] != '_' && (name[0] < '0' || name[0] > '9')
	for _, r := range name {
		plain = plain && (r == '_' || r >= 'a' && r <= 'z' || r >= '0' && r <= '9')
	}
	if plain {
		return name
	}
	return `"` + strings.ReplaceAll(strings.Map(printable, name), `"`, `""`) + `"`
}

func printable(r rune) rune {
	if r < ' ' {
		return '?'
	}
	return r
}

// HasInsertOnly reports whether a table's grants may leave some role with INSERT but without UPDATE.
func HasInsertOnly(grants []*internalv1.Grant) bool {
	return slices.ContainsFunc(grants, func(g *internalv1.Grant) bool { return Privilege(g.Privileges)&(Insert|Update) == Insert })
}

// A gRPC client that describes a stream in order to read it sends this metadata, so that a refusal recommends SELECT and not INSERT.
const (
	PurposeHeader = "millrace-purpose"
	PurposeRead   = "read"
)
