package catalog

import (
	"slices"

	"github.com/millrace/millrace/catalog/depgraph"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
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
func NumberedColumns(st *internalv1.ClusterState, s *streamv1.Stream) (out []NumberedColumn) {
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
