// Package exchange carries steps from sources to the targets that consume them, and reports closed ticks between nodes.
//
// A Feed delivers the steps of one source in order, within a window of credit. A local feed calls its Consumer directly. All remote feeds
// between two nodes share one gRPC stream, which has a sender at the sources and a receiver at the targets. When a stream breaks, its
// feeds are reopened at their consumers' positions.
//
// The exchange keeps no state that recovery needs. It must never block a source, queue more than a feed's credit allows, or hold a
// message back without a time limit. ../DESIGN.md describes the routes of closed ticks.
package exchange
