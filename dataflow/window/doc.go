// Package window implements window functions (OVER) and the assignment of rows to sessions. Time windows are in package
// eventtime.
//
// The operators store input rows and never results. They evaluate the functions around each change, before and after it,
// and emit the differences. The final operator instead waits for the watermark, and never retracts a row.
package window
