// Package operators tests ASOF JOIN, grouped sessions, recursive views and MATCH_RECOGNIZE, from SQL text to rows,
// against independent models. Most tests run the planner and the operators in one process. The others run the binary.
package operators
