package store

import (
	"bytes"
	"context"
	"time"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/storage"
)

// Scan hands stored rows over, with later changes taken back. It must be closed.
type Scan struct {
	codec                *Codec
	readBytes, restBytes int            // see Options
	release              func()         // releases the snapshot; nil: somebody else does
	skip                 int            // bytes of a key before the row's, or the entry's
	inState              stateRows      // nil: the rows are stored by themselves
	keys                 Keys           // of the rows that are wanted
	by                   *entries       // nil: it reads the rows themselves, else an index
	it                   *storage.Iter  // nil: it rests
	from                 storage.Reader // what it iterates over
	at, hi               []byte         // where it goes on when it rests, and the end of its range
	stored               bool           // it stands at a row, or rests at one
	read                 int            // bytes since it rested last
	size                 int            // bytes of the rows in out, about
	Slow                 bool           // whoever gets the rows takes his time: the next ones wait for him without an iterator
	Stamped              bool           // layout appended: Ticks is wanted
	Ticks                []int64        // the tick at which each row of the last Next appeared
	undo                 *undo
	undone               int             // rows of undo that were handed over, or needn't be
	seen                 map[string]bool // layout weighted: rows of undo that the store has
	out                  *record.Delta
	key                  []byte
	handed               bool // the block that the iterator stands at was handed out as it is
}

// begin starts at the first key of a range.
func (s *Scan) begin(r storage.Reader, lo, hi []byte) error {
	s.from, s.at, s.hi, s.stored = r, lo, hi, true
	return s.wake()
}

// wake goes on where the scan rests.
func (s *Scan) wake() error {
	if s.it != nil || !s.stored {
		return nil
	}
	it, err := s.from.Iter(s.at, s.hi)
	if err != nil {
		return err
	}
	s.it, s.read = it, 0
	if s.stored = s.first(); !s.stored {
		return it.Error()
	}
	return nil
}

func (s *Scan) first() bool {
	if s.keys.Backwards {
		return s.it.Last()
	}
	return s.it.First()
}

func (s *Scan) next() bool {
	if s.keys.Backwards {
		return s.it.Prev()
	}
	return s.it.NextRewritten() // each scan of a changing view flushes a new version of its rows
}

// rest closes the iterator before rows are handed over, when it has read much or won't be needed for a while. Tables
// that an iterator has begun with stay in memory when they are files already, until it ends: long reads of several clients would hold many
// times what the store may take.
func (s *Scan) rest() error {
	if s.it == nil || s.handed || !s.Slow && s.read < s.restBytes {
		return nil
	}
	switch {
	case s.stored && s.keys.Backwards:
		s.hi = append(append([]byte(nil), s.it.Key()...), 0) // the first key behind it
	case s.stored:
		s.at = append(s.at[:0], s.it.Key()...)
	}
	err := s.it.Close()
	s.it = nil
	return err
}

// Next returns about n rows, nil at the end. They are valid until the next call.
func (s *Scan) Next(n int) (*record.Delta, error) {
	if s.handed {
		s.handed, s.stored = false, s.next()
		if err := s.rest(); err != nil {
			return nil, err
		}
	}
	if err := s.wake(); err != nil {
		return nil, err
	}
	d, err := s.take(n)
	if s.it != nil && s.it.Error() != nil { // an unreadable value looks empty, so err may be only a consequence
		return nil, s.it.Error()
	}
	if err == nil && d != nil {
		err = s.rest()
	}
	return d, err
}

// slowReader is how long a reader takes with some rows before the next ones wait for it without an iterator.
const slowReader = 20 * time.Millisecond

// Drain passes all rows to fn, about n at a time, and closes the scan. Errors: also those of ctx and fn.
func (s *Scan) Drain(ctx context.Context, n int, fn func(*record.Delta) error) error {
	for {
		d, err := s.Next(n)
		if err == nil && d != nil {
			if err = ctx.Err(); err == nil {
				began := time.Now()
				err = fn(d)
				s.Slow = time.Since(began) > slowReader
			}
		}
		if err != nil {
			_ = s.Close()
			return err
		}
		if d == nil {
			return s.Close()
		}
	}
}

func (s *Scan) take(n int) (*record.Delta, error) {
	for {
		s.out.Reset()
		s.size, s.Ticks = 0, s.Ticks[:0]
		for s.stored && s.out.N < n && s.size < s.readBytes {
			if s.due(s.it.Key()[s.skip:]) {
				s.takeUndone()
				continue
			}
			if s.codec.layout == appended && s.by == nil {
				if d, err := s.takeBlock(n); d != nil || err != nil {
					return d, err
				}
				continue
			}
			if r, ok := s.inState.(*groupedReader); ok && s.by == nil {
				if err := s.takeGroups(r, n); err != nil {
					return nil, err
				}
				continue
			}
			if err := s.takeStored(); err != nil {
				return nil, err
			}
		}
		if !s.stored && s.it != nil {
			if err := s.it.Error(); err != nil {
				return nil, err
			}
		}
		for !s.stored && s.undone < s.undo.old.N && s.out.N < n {
			s.takeUndone()
		}
		if s.out.N == 0 {
			if s.stored {
				continue // all that was read has changed since
			}
			return nil, nil
		}
		d := *s.out
		if d.Weights = simpleWeights(&d); d.N > 0 {
			return &d, nil
		}
	}
}

// takeBlock takes the block at the iterator: it returns a large one as it is, and puts the rows of a small one with others.
func (s *Scan) takeBlock(n int) (*record.Delta, error) {
	value := s.it.Value()
	tick, d, err := s.codec.decodeBlock(s.it.Key()[s.skip:], value)
	if err != nil {
		return nil, err
	}
	s.read += len(value)
	for i := 0; s.Stamped && i < d.N; i++ {
		s.Ticks = append(s.Ticks, int64(tick))
	}
	if !s.Slow && s.out.N == 0 && d.N >= n/2 {
		s.handed = true
		d.Weights = simpleWeights(d)
		return d, nil
	}
	for i := range d.N {
		s.out.AppendRow(d, i, d.Weight(i))
	}
	s.size += record.FullBytes(value)
	s.stored = s.next()
	return nil, nil
}

// takeStored takes the row at the iterator and goes on to the next.
func (s *Scan) takeStored() error {
	key, value := s.it.Key()[s.skip:], s.it.Value()
	var err error
	switch {
	case s.by != nil && s.by.blocks != nil:
		s.read += len(key) + len(value)
		if key, err = s.by.key(key, value); err == nil {
			err = s.by.blocks.take(key, s.out)
		}
		s.stored = err == nil && s.next()
		return err
	case s.by != nil:
		if key, value, err = s.by.row(key, value); err != nil {
			return err
		}
	case s.inState != nil && s.codec.upserted == nil:
		err = s.takeGroup(key, value)
		s.stored = err == nil && s.next()
		return err
	}
	s.read += len(key) + len(value)
	since, changed := s.undo.rows[string(key)]
	if !changed || s.codec.layout != keyed { // else it comes below, if it was there
		if err := s.decode(key, value); err != nil {
			return err
		}
		s.size += len(key) + len(value)
		if changed {
			if s.seen == nil {
				s.seen = map[string]bool{}
			}
			s.seen[string(key)] = true
			s.out.Weights[s.out.N-1] -= since
		}
	}
	s.stored = s.next()
	return nil
}

// decode appends a stored row to out.
func (s *Scan) decode(key, value []byte) error {
	switch {
	case s.keys.Skipped != nil && s.codec.layout == keyed && (s.inState == nil || s.codec.upserted != nil):
		return s.codec.decodeSome(key, value, s.out, s.keys.Skipped, s.inState != nil)
	case s.inState != nil:
		return s.inState.one(key, value, s.out)
	}
	return s.codec.decode(key, value, s.out)
}

// takeGroups takes up to n rows that are groups of an aggregate, in whole columns.
func (s *Scan) takeGroups(r *groupedReader, n int) error {
	r.groups.Reset()
	for s.stored && s.out.N+r.groups.Rows().N < n && s.size < s.readBytes {
		group, value := s.it.Key()[s.skip:], s.it.Value()
		if s.due(group) {
			break
		}
		s.read += len(group) + len(value)
		s.size += len(group) + len(value)
		if _, changed := s.undo.rows[string(group)]; !changed && bytes.HasPrefix(group, s.keys.Prefix) {
			if err := r.groups.Add(group, value); err != nil {
				return err
			}
		}
		s.stored = s.next()
	}
	d := r.rows()
	for c := range s.out.Cols {
		s.out.Cols[c].AppendAll(&d.Cols[c])
	}
	s.out.N += d.N // without weights: such rows have a key
	return nil
}

// takeGroup takes the rows of a group that an operator has stored.
func (s *Scan) takeGroup(group, value []byte) error {
	s.read += len(group) + len(value)
	s.size += len(group) + len(value)
	return s.inState.each(group, value, func(key []byte, d *record.Delta, i int) error {
		if _, changed := s.undo.rows[string(key)]; !changed && bytes.HasPrefix(key, s.keys.Prefix) {
			s.out.AppendRow(d, i, 1)
		}
		return nil
	})
}

// due tells whether the next row that isn't stored any more, or differently, comes before what is stored behind key.
func (s *Scan) due(key []byte) bool {
	if s.undone >= len(s.undo.keys) {
		return false
	}
	next := s.undo.keys[s.undone]
	return next == string(key) || next < string(key) != s.keys.Backwards
}

// takeUndone takes the next row that isn't stored any more, or differently.
func (s *Scan) takeUndone() {
	i := s.undone
	s.undone++
	if s.undo.keys != nil {
		s.out.AppendRow(s.undo.old, i, 1)
		return
	}
	s.key = s.codec.appendKey(s.key[:0], s.undo.old, i)
	switch {
	case s.codec.layout == keyed:
		if s.undo.rows[string(s.key)] == int64(i) {
			s.out.AppendRow(s.undo.old, i, 1)
		}
	case !s.seen[string(s.key)]:
		s.out.AppendRow(s.undo.old, i, -s.undo.rows[string(s.key)])
	}
}

// Close ends the scan.
func (s *Scan) Close() error {
	var err error
	if s.it != nil {
		err = s.it.Close()
	}
	if s.by != nil && s.by.blocks != nil {
		s.by.blocks.close()
	}
	if s.release != nil {
		s.release()
	}
	return err
}

// simpleWeights drops rows of weight 0 from d, which a taken-back change leaves, and returns nil if all others are 1.
func simpleWeights(d *record.Delta) []int64 {
	plain, zero := true, false
	for _, w := range d.Weights {
		plain = plain && w == 1
		zero = zero || w == 0
	}
	if plain {
		return nil
	}
	if zero {
		rows := make([]int32, 0, d.N)
		for i, w := range d.Weights {
			if w != 0 {
				rows = append(rows, int32(i))
			}
		}
		*d = *d.Gathered(rows)
	}
	return d.Weights
}
