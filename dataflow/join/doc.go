// Package join implements incremental hash joins, temporal joins and ASOF joins.
//
// Each join has two inputs, buffers their rows, and emits its changes when the tick ends. Its result must never depend on
// how the rows of the two inputs are interleaved within a tick.
package join
