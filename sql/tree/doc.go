// Package tree is the checked query: a tree of relations (Rel) whose expressions (Node) are over numbered columns. Package bind makes it of a syntax tree,
// package planner makes a plan of it.
//
// Names are resolved and types are known: a column keeps its number wherever it goes, so that an expression means the same at any height. Subqueries and
// LATERAL have become joins; nothing in a finished tree names a column of an outer query.
//
// The tree belongs to one statement, whose Analysis has its columns and the queries that are computed once. Relations may be changed while it is planned;
// a Node is shared and never is.
package tree
