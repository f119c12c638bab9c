// Package source reads the input of views: the backfill up to a view's created_tick, and then the live ticks.
//
// A Source reads one partition of a log or of a stage's output, runs stateless operators, and delivers the result to its Readers as
// steps. Readers at the same position share a scan, and each has its own flow control. A reader supplies its position, so a source stores
// nothing and can start on any node. A Set holds what the sources of one view share, and a Host what those of one node share.
//
// A source must never read a tick that this node has not closed, serve a reader whose input has been removed, or hold its lock while it
// reads. See ../DESIGN.md for the invariants.
package source
