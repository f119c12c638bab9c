// Package lineage answers TRACE: which records are behind some rows of a view, and what has become of some records in a view.
//
// It stores nothing. It binds the queries of the views, and derives a sequence of ad hoc plans from their trees, which the caller runs at one tick.
// Each plan has the privileges and policies of the session's role, so no result depends on a row that the role cannot read. See DESIGN.md.
package lineage
