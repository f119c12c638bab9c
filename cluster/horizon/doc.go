// Package horizon finds the catalog and the tick from which a read is linearizable: it sees every write that was acknowledged, and everything that
// another read has returned, before it began.
//
// It never relies on a clock or a lease. A node that cannot reach the leader, a majority of the voters and all primaries gets no horizon.
// DESIGN.md has the protocol and the argument.
package horizon
