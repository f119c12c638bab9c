// Package reading reads the rows of relations at one tick.
//
// A Gateway finds a tick that can be read in all partitions (Readable), and runs a plan at exactly that tick (Query): all stages but the last in the
// partitions, by their primaries' nodes, and the last one here. Partitions is the primary's side of it. ReadableInZone chooses followers instead.
// Package subscribe follows the changes after such a tick.
//
// A statement about one row can use a ConfirmedSnapshot instead of Readable, and runs as a Lookup; see "Statements by key" in session/DESIGN.md.
//
// A TableReader reads tables for the node itself, without a session.
//
// What a transaction has written comes as an Overlay; what a transaction is isn't known here, nor who may read what: that was checked before. Rows are
// never changed, and a tick that was picked never is either: where its rows can't be had, that is an error, and the caller picks another one.
//
// Everything that a statement holds is counted (Memory), rows beyond its limit go to the disk (Spill), and those who follow something are bounded (Readers).
package reading
