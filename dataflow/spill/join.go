package spill

import (
	"math"

	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// The inputs of a join.
const (
	left  = 0
	right = 1
)

// witness is a right row that every partition of a NOT IN receives. The result for a left row also depends on whether the right side has any row, and
// whether it has a NULL key. The witness is therefore a row with a NULL key if there is one, and otherwise any row. Repeating a right row changes no result.
type witness struct {
	row  *record.Delta // narrow; nil if the right side is empty, or the operator needs no witness
	null bool
}

// noteWitness looks for a witness among evicted rows.
func (w *wrapper) noteWitness(input int, rows *record.Delta, keys []int) {
	if input != right || w.witness.null || w.resume.Kind != plan.OpJoin || w.resume.Join.Kind != plan.JoinNotIn || len(keys) == 0 {
		return
	}
	for i := range rows.N {
		if null := rows.Cols[keys[0]].Null(i); null || w.witness.row == nil {
			if w.witness = (witness{rows.Gathered([]int32{int32(i)}), null}); null {
				return
			}
		}
	}
}

// joinInPieces emits the result of a partition that has a single key, or of a join without keys. It is a block nested-loop join: each piece of one
// side is joined with each piece of the other.
//
// A side must stay whole if the result depends on whether a row of the other side has a match anywhere in it.
func (w *wrapper) joinInPieces(runs []run) error {
	j := w.resume.Join
	pairs := j.Kind == plan.JoinInner || j.Kind == plan.JoinLeft || j.Kind == plan.JoinRight || j.Kind == plan.JoinFull
	tracksMatches := [2]bool{left: j.Kind != plan.JoinInner && j.Kind != plan.JoinRight, right: j.Kind == plan.JoinRight || j.Kind == plan.JoinFull}
	var pieces [2][]run
	otherBytes := [2]int64{left: runs[right].bytes, right: runs[left].bytes}
	for side := range pieces {
		size := int64(math.MaxInt64)
		// Without a residual condition, a row matches in every piece or in none.
		if !tracksMatches[1-side] || j.Residual == nil || otherBytes[side] == 0 {
			size = w.limit / 2
		}
		var err error
		if pieces[side], err = w.split(&runs[side], size); err != nil {
			return err
		}
	}
	rights := pieces[right]
	if !pairs {
		rights = rights[:1] // all pieces would emit the same left rows
	}
	for _, l := range pieces[left] {
		for _, r := range rights {
			if err := w.process(l, r); err != nil {
				return err
			}
		}
	}
	if err := closeRuns(pieces[left]); err != nil {
		return err
	}
	return closeRuns(pieces[right])
}

// lookUpInPieces emits the result of a temporal join for a partition that has a single key. Each piece of the left side meets all versions.
func (w *wrapper) lookUpInPieces(runs []run) error {
	pieces, err := w.split(&runs[left], w.limit/2)
	if err != nil {
		return err
	}
	for _, piece := range pieces {
		if err := w.process(piece, runs[right]); err != nil {
			return err
		}
	}
	return closeRuns(pieces)
}
