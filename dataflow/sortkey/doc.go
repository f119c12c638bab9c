// Package sortkey encodes values and rows so that their bytes sort in the order of an ORDER BY, and merges lists of such
// rows.
//
// The order of rows is total, so results never depend on the order of arrival. The encodings are stored in operator state
// and must not change.
package sortkey
