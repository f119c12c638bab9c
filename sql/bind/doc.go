// Package bind resolves the names in queries and expressions against a catalog, checks their types and the privileges to read their inputs, and builds
// the tree of package tree.
//
// An Analyzer binds the queries of one statement, a Binder the expressions of one clause, and a Row the expressions over a single row. None of them is
// safe for concurrent use. In a bound query, names are column numbers, and subqueries have become joins.
//
// The binder must never modify the syntax tree of a query or an object of the catalog, because sessions share them.
package bind
