// Package tpc compares the results of the TPC-H and TPC-DS queries with DuckDB's, as ad-hoc queries and as materialized views.
// The queries and the data generators come from DuckDB's extensions at run time, and must not be added to the repository.
package tpc
