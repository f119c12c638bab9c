package syntax

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/record"
)

// WholeRow are the functions that take a relation's name for its row.
var WholeRow = []string{"to_json", "to_jsonb", "row_to_json", "json_agg", "jsonb_agg", "count"}

// Quantifiers are the functions of x op ANY(array), after any_ or all_.
var Quantifiers = map[string]string{"=": "eq", "<>": "ne", "!=": "ne", "<": "lt", "<=": "le", ">": "gt", ">=": "ge"}

// WindowUsage says how each window function is written.
var WindowUsage = map[string]string{
	"tumble":   "write TUMBLE(relation, time_column, INTERVAL '1 minute' [, INTERVAL offset])",
	"hop":      "write HOP(relation, time_column, INTERVAL slide, INTERVAL size [, INTERVAL offset])",
	"cumulate": "write CUMULATE(relation, time_column, INTERVAL step, INTERVAL size [, INTERVAL offset])",
	"session":  "write SESSION(relation, time_column, INTERVAL gap [, key columns])",
}

// TableFunctions are the set-returning functions that FROM takes.
var TableFunctions = []string{
	"unnest", "generate_series", "jsonb_array_elements", "jsonb_array_elements_text", "jsonb_each", "jsonb_each_text",
	"jsonb_object_keys", "jsonb_path_query", "jsonb_path_query_tz", "regexp_matches", "regexp_split_to_table", "string_to_table",
	"json_array_elements", "json_array_elements_text", "json_each", "json_each_text", "json_object_keys", "generate_subscripts",
}

// UnknownTableFunction is the error for a function in FROM that isn't there.
func UnknownTableFunction(src *Source, pos int, name string) error {
	names := append(slices.Clone(TableFunctions), "tumble", "hop", "cumulate", "session", "dead_letters", "late_records", "queue_jobs")
	return src.Fail(pos, StateNoFunction, Suggest(name, names), "unknown table function %q", name)
}

// Populates returns "record" for jsonb_populate_record, "recordset" for jsonb_populate_recordset, and "" for other functions.
func Populates(name string) string {
	for _, prefix := range []string{"jsonb_populate_", "json_populate_"} {
		if kind, ok := strings.CutPrefix(name, prefix); ok && (kind == "record" || kind == "recordset") {
			return kind
		}
	}
	return ""
}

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
