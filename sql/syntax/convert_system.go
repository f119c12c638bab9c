package syntax

import (
	"strings"

	"github.com/millrace/millrace/record"
)

// What statements over PostgreSQL's catalog have that others don't.

// SessionValues are the functions that are written without parentheses, and who or where the session is.
var SessionValues = []string{"current_user", "current_role", "user", "session_user", "current_catalog", "current_schema"}

// CatalogType is a type that columns of PostgreSQL's catalog have, and casts name.
type CatalogType struct {
	Type record.Type
	Kind record.DeclaredKind
}

// CatalogTypes are these types by their names.
var CatalogTypes = map[string]CatalogType{
	"oid": {record.BigInt, record.DeclaredOID}, "name": {record.Text, record.DeclaredName}, "char": {record.Text, record.DeclaredInternalChar},
	"xid": {record.BigInt, record.DeclaredXID}, "pg_node_tree": {record.Text, record.DeclaredNodeTree}, "aclitem": {record.Text, record.DeclaredACLItem},
	"regclass": {record.BigInt, record.DeclaredRegclass}, "regtype": {record.BigInt, record.DeclaredRegtype}, "regproc": {record.BigInt, record.DeclaredRegproc},
	"regprocedure": {record.BigInt, record.DeclaredRegproc}, "regoperator": {record.BigInt, record.DeclaredOID}, "regoper": {record.BigInt, record.DeclaredOID},
	"regconfig": {record.BigInt, record.DeclaredOID}, "regdictionary": {record.BigInt, record.DeclaredOID}, "regcollation": {record.BigInt, record.DeclaredOID},
	"regnamespace": {record.BigInt, record.DeclaredRegnamespace}, "regrole": {record.BigInt, record.DeclaredRegrole},
	"int2vector": {record.ArrayOf(record.BigInt), record.DeclaredInt2vector}, "oidvector": {record.ArrayOf(record.BigInt), record.DeclaredOIDvector},
	"sql_identifier": {record.Text, record.DeclaredName}, "character_data": {record.Text, record.DeclaredNothing},
	"cardinal_number": {record.BigInt, record.DeclaredInteger}, "yes_or_no": {record.Text, record.DeclaredNothing},
}

// ExpandedArray takes (_pg_expandarray(a)).x and .n, which drivers write, apart: the elements and their numbers.
func ExpandedArray(row Expr, field string) Expr {
	c, ok := row.(*Call)
	if !ok || !strings.EqualFold(c.Name, "_pg_expandarray") || len(c.Args) != 1 {
		return nil
	}
	if field == "x" {
		return &Call{At: c.At, Name: "unnest", Label: field, Args: c.Args}
	}
	one := &Constant{At: c.At, Kind: LitNumber, Text: "1"}
	return &Call{At: c.At, Name: "generate_series", Label: field, Args: []Expr{one, &Call{At: c.At, Name: "cardinality", Args: c.Args}}}
}

// ListeningChannels is pg_listening_channels(), which gives a row for each element of what the session knows as an array.
func ListeningChannels(at At) *Call {
	return &Call{At: at, Name: "unnest", Args: []Expr{&Call{At: at, Name: "_pg_listening_channels"}}}
}

// namesIn takes '{int,int8}'::regtype[] apart, whose elements are names; nil: it is something else.
func namesIn(n typeName, arg Expr) Expr {
	text, ok := arg.(*Constant)
	if !ok || text.Kind != LitString || !n.Array || !strings.HasPrefix(n.Name, "reg") || strings.ContainsAny(text.Text, `"\\`) {
		return nil
	}
	inside, begins := strings.CutPrefix(strings.TrimSpace(text.Text), "{")
	inside, ends := strings.CutSuffix(inside, "}")
	if !begins || !ends || strings.TrimSpace(inside) == "" {
		return nil
	}
	out := &ArrayOf{At: text.At}
	of := CatalogTypes[n.Name]
	for _, name := range strings.Split(inside, ",") {
		name := &Constant{At: text.At, Kind: LitString, Text: strings.TrimSpace(name)}
		out.Elems = append(out.Elems, &CastTo{At: text.At, Arg: name, Name: n.Name, Type: of.Type, Catalog: of.Kind})
	}
	return out
}
