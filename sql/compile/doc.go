// Package compile plans the statements that run a query: SELECT, views, alerts, sinks, subscriptions and EXPLAIN. For each, it binds the query with the
// statement's options, adds the statement's own operators, and calls the planner.
//
// Prepare describes a statement whose parameters have no values yet. After WithValues, it is planned like any other.
//
// The package keeps no state, and never executes a plan or changes the catalog.
package compile
