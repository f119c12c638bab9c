// Package subscribe follows the changes of views and streams across all partitions.
//
// A Follower delivers whole ticks in order. It merges the changes of the partitions' primaries, resumes after the last complete tick when a
// partition moves, and continues with the successor of a replaced view. It must never deliver a part of a tick twice, or skip a change without
// an error. Package reading supplies the initial snapshot. The caller has checked the privileges.
package subscribe
