package dataflow

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// setSolver maintains the least fixed point of a recursion with UNION, by deleting and rederiving rows.
//
// A row's rank is the number of the round that inserted it, counted over the life of the view. Its support is its
// derivations from rows of lower rank. Support cannot be circular, so a row with support belongs to the result. A row
// that loses its last support is deleted, which may take the support of others. Once no row lacks support, the deleted
// rows that still have any derivation are inserted again. Their new rank is above all others, so all their derivations
// are support. Deletion therefore stops at rows with another, older derivation, instead of covering everything that
// the removed row could reach.
//
// State: (op, fixpointRank) is the last rank. (op, fixpointRows, ordered encoding of the row) is a derivedRow.
type setSolver struct {
	of     *fixpoint
	state  opstate.State
	index  byte
	rank   int64
	rounds int // that inserted rows in this tick

	byKey   map[string]*derivedRow
	touched []*derivedRow
	present []*derivedRow // rows of the result whose support has fallen
	absent  []*derivedRow // rows outside the result that may have a derivation
	buf     []byte
}

// derivedRow is a row with at least one derivation, or one that the tick has touched. It is stored as its rank and
// support (varints), followed by the count and bytes of each form, the shown one first.
type derivedRow struct {
	key     string
	rank    int64 // 0: the row is not in the result
	support int64 // of the shown form
	shown   int   // index into forms
	forms   []derivedForm
	before  int  // the shown form before the tick, or -1
	queued  bool // it is in absent
}

// derivedForm counts the derivations of one of several equal rows, such as those with 1.0 and 1.00. The result has
// one of them, and only while that one can be derived.
type derivedForm struct {
	row   []byte
	count int64
}

func newSetSolver(b *operator.Builder, of *fixpoint) (*setSolver, error) {
	s := &setSolver{of: of, state: b.Env.State, index: b.Index, byKey: map[string]*derivedRow{}}
	value, ok, err := s.state.Get([]byte{s.index, fixpointRank})
	if err != nil || !ok {
		return s, err
	}
	if s.rank, _, ok = opstate.ReadInt(value); !ok {
		return nil, s.corrupted()
	}
	return s, nil
}

func (s *setSolver) corrupted() error {
	return opstate.Corrupted("the state of recursive operator %d cannot be decoded", s.index)
}

func (s *setSolver) derive(d *record.Delta, i int, rank int64) error {
	s.buf = append(s.buf[:0], s.index, fixpointRows)
	for _, c := range s.of.cols {
		s.buf = record.AppendOrdered(s.buf, &d.Cols[c], i)
	}
	r := s.byKey[string(s.buf)]
	if r == nil {
		var err error
		if r, err = s.load(s.buf); err != nil {
			return err
		}
	}
	s.buf = record.AppendRow(s.buf[:0], d, s.of.cols, i)
	form := slices.IndexFunc(r.forms, func(f derivedForm) bool { return bytes.Equal(f.row, s.buf) })
	if form < 0 {
		form, r.forms = len(r.forms), append(r.forms, derivedForm{row: bytes.Clone(s.buf)})
	}
	weight := d.Weight(i)
	r.forms[form].count += weight
	switch {
	case r.rank == 0:
		s.queue(r)
	case form == r.shown && rank < r.rank:
		if r.support += weight; r.support <= 0 {
			s.present = append(s.present, r)
		}
	}
	return nil
}

func (s *setSolver) queue(r *derivedRow) {
	if !r.queued {
		r.queued, s.absent = true, append(s.absent, r)
	}
}

// load reads a row that the tick touches for the first time.
func (s *setSolver) load(key []byte) (*derivedRow, error) {
	r := &derivedRow{key: string(key), before: -1}
	value, ok, err := s.state.Get(key)
	if err != nil {
		return nil, err
	}
	if ok && !r.decode(bytes.Clone(value)) {
		return nil, s.corrupted()
	}
	s.byKey[r.key], s.touched = r, append(s.touched, r)
	return r, s.of.touch(2 * len(key))
}

func (r *derivedRow) decode(src []byte) (ok bool) {
	for _, to := range []*int64{&r.rank, &r.support} {
		if *to, src, ok = opstate.ReadInt(src); !ok {
			return false
		}
	}
	for len(src) > 0 {
		var f derivedForm
		if f.count, src, ok = opstate.ReadInt(src); !ok {
			return false
		}
		if f.row, src, ok = opstate.ReadBytes(src); !ok {
			return false
		}
		r.forms = append(r.forms, f)
	}
	if r.rank > 0 {
		r.before = 0
	}
	return len(r.forms) > 0
}

// round deletes the rows without support. Only if there are none does it insert rows, whose derivations might otherwise
// come from rows that are about to be deleted.
func (s *setSolver) round() error {
	for _, r := range s.present {
		if r.rank == 0 || r.support > 0 {
			continue
		}
		if err := s.of.feed(r.forms[r.shown].row, r.rank, -1); err != nil {
			return err
		}
		r.rank, r.support = 0, 0
		s.queue(r)
	}
	if s.present = s.present[:0]; s.of.rows.N > 0 {
		return nil
	}
	for _, r := range s.absent {
		if r.queued = false; !r.chooseForm() {
			continue
		}
		r.rank, r.support = s.rank+1, r.forms[r.shown].count
		if err := s.of.feed(r.forms[r.shown].row, r.rank, 1); err != nil {
			return err
		}
	}
	if s.absent = s.absent[:0]; s.of.rows.N == 0 {
		return nil
	}
	s.rank++
	if s.rounds++; s.rounds > plan.MaxRounds {
		return errEndlessRecursion()
	}
	return nil
}

// chooseForm shows the lowest form that has a derivation, and reports whether there is one.
func (r *derivedRow) chooseForm() (found bool) {
	for i, f := range r.forms {
		if f.count > 0 && (!found || bytes.Compare(f.row, r.forms[r.shown].row) < 0) {
			r.shown, found = i, true
		}
	}
	return found
}

// finish emits the net changes of the result, and stores the rows that the tick touched.
func (s *setSolver) finish() error {
	for _, r := range s.touched {
		if err := s.emit(r); err != nil {
			return err
		}
		if err := s.store(r); err != nil {
			return err
		}
	}
	inserted := s.rounds > 0
	s.byKey, s.touched, s.present, s.absent, s.rounds = map[string]*derivedRow{}, nil, nil, nil, 0
	if !inserted {
		return nil
	}
	return s.state.Set([]byte{s.index, fixpointRank}, binary.AppendVarint(s.buf[:0], s.rank))
}

func (s *setSolver) emit(r *derivedRow) error {
	if r.rank > 0 && r.shown == r.before {
		return nil
	}
	if r.before >= 0 {
		if err := s.of.emit(r.forms[r.before].row, -1); err != nil {
			return err
		}
	}
	if r.rank == 0 {
		return nil
	}
	return s.of.emit(r.forms[r.shown].row, 1)
}

func (s *setSolver) store(r *derivedRow) error {
	r.forms[0], r.forms[r.shown] = r.forms[r.shown], r.forms[0]
	r.forms = slices.DeleteFunc(r.forms, func(f derivedForm) bool { return f.count == 0 })
	s.buf = append(s.buf[:0], r.key...)
	if len(r.forms) == 0 {
		return s.state.Delete(s.buf)
	}
	s.buf = binary.AppendVarint(binary.AppendVarint(s.buf, r.rank), r.support)
	for _, f := range r.forms {
		s.buf = append(binary.AppendUvarint(binary.AppendVarint(s.buf, f.count), uint64(len(f.row))), f.row...)
	}
	return s.state.Set(s.buf[:len(r.key)], s.buf[len(r.key):])
}
