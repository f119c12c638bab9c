// Package history describes the Raft commands that a node has applied, so that two nodes can tell whether they applied the same ones.
//
// Raft identifies an entry by its index and term, which is correct only while no disk loses a synced write. A quorum that includes an outdated
// disk assigns both again. A history therefore identifies each leader's run of commands by a hash of the run's first entry and of all earlier runs.
//
// The functions do no I/O and never modify their arguments. A nil history is empty.
package history

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"

	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// maxRuns bounds a history. A node that has missed more elections cannot be compared.
const maxRuns = 1024

// Entry is an applied command.
type Entry struct {
	Index, Term uint64
	AppendedAt  int64 // by the leader, in nanoseconds since 1970
	Data        []byte
	NextObject  uint64 // the next object ID after the command
	Forced      bool   // the command is a ForceMajority
}

// Head returns the last run, or nil.
func Head(h *internalv1.RaftHistory) *internalv1.RaftRun {
	if runs := h.GetRuns(); len(runs) > 0 {
		return runs[len(runs)-1]
	}
	return nil
}

// Append returns h with one more entry.
func Append(h *internalv1.RaftHistory, e Entry) *internalv1.RaftHistory {
	next := withRuns(h, slices.Clone(h.GetRuns()))
	if e.NextObject != next.NextObject && !e.Forced {
		next.ObjectIndex = e.Index
	}
	next.NextObject = e.NextObject
	head := Head(h)
	if head != nil && head.Term == e.Term && !e.Forced {
		next.Runs[len(next.Runs)-1] = endingAt(head, e.Index)
		return next
	}
	var seed []byte
	for _, n := range []uint64{head.GetId(), head.GetLast(), e.Index, e.Term, uint64(e.AppendedAt)} {
		seed = binary.BigEndian.AppendUint64(seed, n)
	}
	sum := sha256.Sum256(append(seed, e.Data...))
	run := &internalv1.RaftRun{Id: binary.BigEndian.Uint64(sum[:]), Term: e.Term, First: e.Index, Last: e.Index}
	if e.Forced {
		run.SkippedTo = e.NextObject
	}
	next.Runs = append(next.Runs, run)
	return Tail(next, maxRuns)
}

// Tail returns the last n runs of h.
func Tail(h *internalv1.RaftHistory, n int) *internalv1.RaftHistory {
	if len(h.GetRuns()) <= n {
		return h
	}
	tail := withRuns(h, h.Runs[len(h.Runs)-n:])
	tail.Truncated = true
	return tail
}

// WithHead returns h with the last run of later, which must be a later version of the last run of h.
func WithHead(h, later *internalv1.RaftHistory) *internalv1.RaftHistory {
	if Head(h) == nil || Head(h).Id != Head(later).GetId() {
		return h
	}
	out := withRuns(later, append(slices.Clone(h.Runs[:len(h.Runs)-1]), Head(later)))
	out.Truncated = h.Truncated
	return out
}

// ThroughLastObject returns h without the commands after the last one that assigned an object ID. Every history that contains the result gives
// the same meaning to the IDs of h.
func ThroughLastObject(h *internalv1.RaftHistory) *internalv1.RaftHistory {
	var runs []*internalv1.RaftRun
	for _, r := range h.GetRuns() {
		if r.First <= h.ObjectIndex {
			runs = append(runs, endingAt(r, min(r.Last, h.ObjectIndex)))
		}
	}
	return withRuns(h, runs)
}

func withRuns(h *internalv1.RaftHistory, runs []*internalv1.RaftRun) *internalv1.RaftHistory {
	return &internalv1.RaftHistory{Runs: runs, Truncated: h.GetTruncated(), NextObject: h.GetNextObject(), ObjectIndex: h.GetObjectIndex()}
}

func endingAt(r *internalv1.RaftRun, last uint64) *internalv1.RaftRun {
	return &internalv1.RaftRun{Id: r.Id, Term: r.Term, First: r.First, Last: last, SkippedTo: r.SkippedTo}
}

// Relation is the result of comparing two histories.
type Relation int

// The relations between two histories.
const (
	Compatible  Relation = iota // the node with the shorter history can safely continue with the longer one
	Conflicting                 // each has commands that the other lacks
	Unknown                     // one ends before the part that is known of the other
)

// Compare returns the relation of two histories. It is symmetric.
func Compare(a, b *internalv1.RaftHistory) Relation {
	if Head(a).GetLast() > Head(b).GetLast() {
		a, b = b, a
	}
	switch {
	case Contains(b, a), supersedes(b, a):
		return Compatible
	case b.GetTruncated() && Head(b) != nil && Head(a).Last < b.Runs[0].First:
		return Unknown
	}
	return Conflicting
}

// Contains reports whether h is known to have all commands of prefix.
func Contains(h, prefix *internalv1.RaftHistory) bool {
	return Head(prefix) == nil || find(h, Head(prefix)) >= 0
}

// find returns the position of the run of h that includes all of run, or -1.
func find(h *internalv1.RaftHistory, run *internalv1.RaftRun) int {
	for i, r := range slices.Backward(h.GetRuns()) {
		if r.Id == run.Id && r.Last >= run.Last {
			return i
		}
	}
	return -1
}

// supersedes reports whether h is a recovery from a prefix of lost that skipped all object IDs of lost. The operator has then given up the other
// commands of lost, and none of its objects can be mistaken for one of h.
func supersedes(h, lost *internalv1.RaftHistory) bool {
	forced := func(r *internalv1.RaftRun) bool { return r.SkippedTo != 0 }
	for i, r := range h.GetRuns() {
		if i == 0 || !forced(r) || lost.NextObject > r.SkippedTo {
			continue
		}
		if at := find(lost, h.Runs[i-1]); at >= 0 && !slices.ContainsFunc(lost.Runs[at+1:], forced) {
			return true
		}
	}
	return false
}
