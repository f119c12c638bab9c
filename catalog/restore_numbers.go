package catalog

import (
	"math"
	"slices"

	"github.com/millrace/millrace/catalog/depgraph"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// Reservations of numbers do not raise the state's index, so the state that is in effect at a tick has the counters as of the last other change.
// A backup takes them from a later state. Backups before 0.4.0 did not, and a restore advances their counters past the stored values.

// WithReservations returns st with the counters of a later state. changed reports that a counter was set or dropped in between, so that its value
// before that is unknown.
func WithReservations(st, later *internalv1.ClusterState) (_ *internalv1.ClusterState, changed bool) {
	w := newWorkingState(fork(st))
	w.st.NextProducerId = max(st.NextProducerId, later.NextProducerId)
	tables := make(map[uint64]*internalv1.StreamDef, len(later.Streams))
	for _, s := range later.Streams {
		tables[s.Stream.Id] = s
	}
	for at, s := range st.Streams {
		if s.NextNumber == 0 || s.Temporary != nil {
			continue
		}
		now := tables[s.Stream.Id]
		changed = changed || now.GetNextNumber() == 0 || now.NumbersSet != s.NumbersSet
		if next := now.GetNextNumber(); next != 0 && next != s.NextNumber {
			def := editStream(s)
			def.NextNumber = next
			setStream(w, at, def)
		}
	}
	sequences := make(map[uint64]*internalv1.SequenceDef, len(later.Sequences))
	for _, q := range later.Sequences {
		sequences[q.Id] = q
	}
	for at, q := range st.Sequences {
		now := sequences[q.Id]
		changed = changed || now == nil || now.NumbersSet != q.NumbersSet
		// ALTER SEQUENCE may have moved the bounds too.
		if now != nil && now != q && now.Next >= q.Min && now.Next <= q.Max {
			def := w.editSequence(at)
			def.Next, def.Taken, def.Exhausted = now.Next, now.Taken, now.Exhausted
		}
	}
	return w.st, changed
}

// NumberedColumn is a column that gets its values from a counter.
type NumberedColumn struct {
	Name    string
	Counter uint64 // the ID of a sequence, or of the table if the table has the counter
}

// NumberedColumns returns the identity columns of a stream or table, and the columns whose default calls nextval.
func NumberedColumns(st *internalv1.ClusterState, s *millracev1.Stream) (out []NumberedColumn) {
	defaults := depgraph.Of(st).From(s.Id, depgraph.Nextval)
	for _, c := range s.Columns {
		counter := uint64(0)
		if c.Identity != millracev1.Identity_IDENTITY_UNSPECIFIED {
			counter = s.Id
			for _, q := range st.Sequences {
				if counter == s.Id && q.OwnedBy == s.Id && q.OwnedColumn == c.Name {
					counter = q.Id
				}
			}
		} else if at := slices.IndexFunc(defaults, func(e depgraph.Edge) bool { return e.From.Name == c.Name }); at >= 0 {
			counter = defaults[at].Target
		}
		if counter != 0 {
			out = append(out, NumberedColumn{c.Name, counter})
		}
	}
	return out
}

// NumberRange is the lowest and the highest stored value of a counter.
type NumberRange struct{ Min, Max int64 }

// ContinueNumbers advances the counters of a backup from before 0.4.0 past their stored values, which are given by counter. Clients may have
// used a sequence that no column owns in any way, so it also skips ahead as after the loss of a quorum.
func (r *Restored) ContinueNumbers(stored map[uint64]NumberRange) {
	for _, s := range r.State.Streams {
		if used, ok := stored[s.Stream.Id]; ok && s.NextNumber > 0 && used.Max < math.MaxInt64 {
			s.NextNumber = max(s.NextNumber, used.Max+1)
		}
	}
	for _, q := range r.State.Sequences {
		if q.Cycle || q.Exhausted { // the values of a cycling sequence repeat anyway
			continue
		}
		if used, ok := stored[q.Id]; ok {
			continuePast(q, used)
		}
		if q.OwnedBy == 0 && !q.Exhausted {
			q.Next += int64(min(numberGap, steps(q)/2)) * q.Increment
		}
	}
}

// continuePast advances a sequence by whole steps until it is past a range of values.
func continuePast(q *internalv1.SequenceDef, used NumberRange) {
	var taken uint64
	switch {
	case q.Increment > 0 && used.Max >= q.Next:
		taken = (uint64(min(used.Max, q.Max)) - uint64(q.Next)) / uint64(q.Increment)
	case q.Increment < 0 && used.Min <= q.Next:
		taken = (uint64(q.Next) - uint64(max(used.Min, q.Min))) / -uint64(q.Increment)
	default:
		return
	}
	consumeValues(q, min(taken, math.MaxUint64-1)+1, steps(q))
}
