package inherit

import (
	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/aggregate"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// stepBytes is about how much of the old state one step of a transfer reads.
const stepBytes = 128 << 10

// Predecessor is the old view in one partition, at the tick of the transfer.
type Predecessor interface {
	// ScanState is opstate.State.Scan for a stage of the old plan.
	ScanState(stage int, lo, hi []byte, fn func(key, value []byte) (bool, error)) error
	// OpenRows starts a scan of the rows.
	OpenRows() (Rows, error)
}

// Rows is a scan of the old view's rows.
type Rows interface {
	// Next returns some rows, or nil at the end. For an append-only view it also returns the tick at which each row appeared.
	Next() (rows *record.Delta, ticks []int64, err error)
	Close() error
}

// Receiver is the stage of the new plan that a Transfer fills.
type Receiver interface {
	// State returns the state of the stage's operators.
	State() opstate.State
	// Fragment returns the stage's operators, and builds them with Stage.Configure if necessary. It is not called before the state is complete,
	// because operators read their state when they are built.
	Fragment() (*dataflow.Fragment, error)
	// EndPiece ends the fragment's tick in operator.PhasePiece, and keeps the output unless Stage.DiscardsOutput.
	EndPiece() error
	// AddOutput adds rows to the stage's output. They are valid only during the call.
	AddOutput(rows *record.Delta) error
	// HasMatches reports whether a probing join has looked up the matches of some rows of a leaf. If not, the next step offers the rows again.
	HasMatches(leaf int, rows *record.Delta) (bool, error)
}

// Phase is the work that the next step of a Transfer does. A transfer passes through all phases in this order.
type Phase int

const (
	// CopyingState copies and converts the entries of the operators that are kept.
	CopyingState Phase = iota
	// SendingRows passes old rows and groups to the operators that start without state, and old rows to the output.
	SendingRows
	// SendingLateRows passes on the rows of the feeds with Feed.Late. The caller must push all input of the backfill before it takes a step in
	// this phase.
	SendingLateRows
	// Done means that the Predecessor is no longer read. The caller ends the backfill in operator.PhaseLast, calls Verify, and builds the
	// fragment again without Stage.Configure.
	Done
)

// Transfer gives one stage in one partition its state, in steps of bounded size. It is not safe for concurrent use, and must be closed.
type Transfer struct {
	Stage
	Selection *Selection // must be set with Stage.Recomputes
	At        Position   // must be set for a wider copy

	ops  []plan.Op
	old  *plan.Plan
	from Predecessor

	phase    Phase
	expected expectedRows // is complete when the state has been copied

	copied int    // operators of Kept
	next   []byte // the key of the old state at which the copy continues; nil before an operator's first step

	sent    int // the senders that have no more rows in this phase: first Kept, then Feeds, then Output
	replay  *aggregate.Replay
	rows    Rows
	mapper  *mapper
	wanted  rowPredicate  // of the old rows; nil: all
	waiting *record.Delta // rows whose matches the receiver has yet to look up
}

// NewTransfer returns the transfer for the operators of a stage.
func NewTransfer(steps Stage, ops []plan.Op, old *plan.Plan, from Predecessor) *Transfer {
	return &Transfer{Stage: steps, ops: ops, old: old, from: from, expected: expectedRows{}}
}

// Phase returns the current phase.
func (t *Transfer) Phase() Phase { return t.phase }

// Step does a bounded part of the current phase, or moves to the next one. It does nothing once the transfer is Done. The transfer cannot continue
// after an error.
func (t *Transfer) Step(to Receiver) error {
	switch {
	case t.phase == Done:
		return nil
	case t.phase != CopyingState:
		return t.sendRows(to)
	case t.copied < len(t.Kept):
		return t.copyState(to.State())
	}
	t.phase = SendingRows
	return nil
}

// RunUntil takes steps until the transfer has reached a phase. The receiver must always have the matches of its probing joins.
func (t *Transfer) RunUntil(phase Phase, to Receiver) (err error) {
	for t.phase < phase && err == nil {
		err = t.Step(to)
	}
	return err
}

// Verify returns an error if the backfill of a recomputation has found fewer rows for a group than the old view had counted.
func (t *Transfer) Verify(state opstate.State) error { return t.expected.check(state) }

// copyState copies a bounded part of the state of the next operator in Kept.
func (t *Transfer) copyState(to opstate.State) error {
	k := &t.Kept[t.copied]
	c, err := t.newCopier(k, to)
	if err != nil {
		return err
	}
	prefix := []byte{byte(k.FromOp)}
	if t.next == nil {
		t.next = prefix
	}
	scan := func(lo, hi []byte, fn func(key, value []byte) (bool, error)) error {
		return t.from.ScanState(k.FromStage, lo, hi, fn)
	}
	if c == nil {
		t.next = nil
	} else if t.next, err = scanStep(scan, t.next, opstate.PrefixEnd(prefix), c.copy); err == nil {
		err = c.flush()
	}
	if t.next == nil {
		t.copied++
	}
	return err
}

// newCopier returns nil if nothing of an operator's state is needed.
func (t *Transfer) newCopier(k *Kept, to opstate.State) (entryCopier, error) {
	switch {
	case t.Recomputes:
		return t.newUnselectedCopier(k, to)
	case k.Share != nil:
		return t.newShareCopier(k, to)
	}
	return t.newConverter(k, to)
}

// sendRows passes on a bounded part of the current sender's rows, or moves to the next sender or phase.
func (t *Transfer) sendRows(to Receiver) error {
	f, err := to.Fragment()
	if err != nil {
		return err
	}
	var rows *record.Delta
	op, late := -1, t.phase == SendingLateRows
	switch kept, feeds := t.Kept, t.Feeds; {
	case t.sent < len(kept):
		if op = kept[t.sent].Op; kept[t.sent].Replay {
			rows, err = t.nextGroups(op, to.State())
		}
	case t.sent < len(kept)+len(feeds):
		if feed := &feeds[t.sent-len(kept)]; feed.Late == late {
			op = feed.Op
			rows, err = t.nextFeedRows(feed, to)
		}
	case t.sent == len(kept)+len(feeds) && t.Output != nil && !late:
		rows, err = t.nextRows(*t.Output, nil, to.State())
	default:
		// Only feeds can be late, so the next phase begins with them.
		t.sent, t.phase = len(kept), t.phase+1
		return nil
	}
	switch {
	case err != nil || t.waiting != nil:
	case rows == nil:
		t.sent++
		err = t.Close()
	case op < 0:
		return to.AddOutput(rows)
	default:
		err = f.Inject(op, rows)
	}
	if err != nil {
		return err
	}
	return to.EndPiece()
}

// nextFeedRows returns some rows of a feed, or nil at its end. It also sets t.waiting if the receiver must first look up their matches.
func (t *Transfer) nextFeedRows(feed *Feed, to Receiver) (rows *record.Delta, err error) {
	if rows, t.waiting = t.waiting, nil; rows == nil {
		rows, err = t.nextRows(feed.Rows, feed.Stored, to.State())
	}
	if err != nil || rows == nil {
		return nil, err
	}
	if len(feed.NullKeys) > 0 {
		rows = withoutNullKey(rows, feed.NullKeys)
	}
	if feed.LooksUp {
		var ready bool
		if ready, err = to.HasMatches(feed.Op, rows); !ready {
			t.waiting = rows
		}
	}
	return rows, err
}

func (t *Transfer) nextGroups(op int, state opstate.State) (_ *record.Delta, err error) {
	if t.replay == nil {
		if t.replay, err = aggregate.NewReplay(op, grouping(&t.ops[op])); err != nil {
			return nil, err
		}
	}
	return t.replay.Next(state)
}

// openRows starts a scan of the old view's rows, or of a stored input if that is not nil.
func (t *Transfer) openRows(m Mapping, stored *StoredInput, state opstate.State) (err error) {
	schema := t.old.Output
	if stored != nil {
		if t.rows, schema, err = t.openStored(stored); stored.Share != nil {
			t.wanted = t.At.inShare(stored.Share)
		}
	} else if t.wanted, err = t.pickRows(state); err == nil {
		t.rows, err = t.from.OpenRows()
	}
	if err == nil {
		t.mapper, err = newMapper(schema, m)
	}
	return err
}

func (t *Transfer) nextRows(m Mapping, stored *StoredInput, state opstate.State) (*record.Delta, error) {
	if t.rows == nil {
		if err := t.openRows(m, stored, state); err != nil {
			return nil, err
		}
	}
	rows, ticks, err := t.rows.Next()
	if rows == nil || err != nil {
		return nil, err
	}
	if t.wanted == nil || rows.N == 0 {
		return t.mapper.apply(rows, ticks)
	}
	picked, err := t.wanted(rows)
	if err != nil {
		return nil, err
	}
	indexes, kept := indexesOf(picked), []int64(nil)
	for i := 0; i < len(indexes) && len(ticks) > 0; i++ {
		kept = append(kept, ticks[indexes[i]])
	}
	return t.mapper.apply(rows.Gathered(indexes), kept)
}

// pickRows returns the rowPredicate for the old rows, or nil if all are wanted.
func (t *Transfer) pickRows(state opstate.State) (rowPredicate, error) {
	switch {
	case t.Open != nil:
		return t.Open.pickForgotten(t.ops, state)
	case t.Recomputes:
		c, err := t.Selection.newRowSelector(t.Selection.Rows)
		return c.others, err
	case t.Share != nil:
		return t.At.inShare(t.Share), nil
	}
	return nil, nil
}

// Close ends the scan that is in progress, if any. It may be called more than once.
func (t *Transfer) Close() (err error) {
	if t.rows != nil {
		err = t.rows.Close()
	}
	t.replay, t.rows, t.mapper, t.wanted = nil, nil, nil, nil
	return err
}
