// Package builtin rewrites the calls of built-in functions, operators and aggregates that have no fixed signature in package plan, such as coalesce,
// time_bucket and to_jsonb, into calls that have one.
//
// Its functions receive bound arguments, and may modify that slice. They never resolve a name in the query or read the catalog.
package builtin
