// Package viewcheck compares the stored rows of a materialized view or alert with the result of its query, for VERIFY VIEW and for
// verification in the background.
//
// It computes the query from the view's text and its direct inputs with the ad hoc engine, at the tick at which it reads the rows. It reports
// a difference only if no documented behavior of views explains it, and counts every other disagreement as unchecked. It changes nothing, and
// checks no privileges. See DESIGN.md.
package viewcheck
