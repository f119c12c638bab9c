// Package planner makes a plan of a checked query: Select for an ad-hoc one, View for a materialized view, Alert.Plan for an alert.
//
// First it rewrites the tree, so that there is less to do for the same rows, at every tick of a view. Then it cuts the tree into stages, between which rows
// move, so that those that an operator has to see together meet in one partition. It asks no catalog: a scan has what there is to know of its table.
//
// Errors are fault.Errors with the SQLSTATEs 54001 (too many stages or operators), 0A000 (now() where a view can't have it) and, of an alert, those of
// compile.PlanAlert.
package planner
