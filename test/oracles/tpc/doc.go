// Package tpc compares the results of the TPC-H and TPC-DS queries with DuckDB's, as ad-hoc queries and as materialized views.
// TPC-H also runs with so little memory that its queries spill; the flag -scale sets the scale factor for that.
// The queries and the data generators come from DuckDB's extensions at run time, and must not be added to the repository.
package tpc
