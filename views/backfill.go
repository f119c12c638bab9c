package views

import (
	"time"

	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/record"
)

// processHistory applies a piece of the view's history. It is stored with the positions of the pieces, and visible once
// it is complete.
func (t *target) processHistory(w *work) (err error) {
	t.mu.Lock()
	defer release(w.Items)
	defer t.mu.Unlock()
	created := t.view.Created
	t.ops.beginWork(created)
	defer func() { t.endWork(err) }()
	if t.closed {
		return nil
	}
	if len(w.Items) > 0 {
		if err := t.push(w.Items); err != nil {
			return err
		}
		t.partial = created
		t.timer.touch()
	}
	if t.partial != 0 && (w.Finish || t.endsPieces()) {
		if err := t.endHistory(operator.PhasePiece, operator.NoMarks); err != nil {
			return err
		}
	}
	if w.Cut != nil { // before anyone can store the rows: they would be read again
		t.positions.cut, w.Cut = *w.Cut, nil
	}
	if w.Finish {
		t.ops.account.Free() // the pieces have ended
		// The target is run again for each step, so that it can store the rows in between.
		if done, err := t.sendLateRows(); !done {
			return err
		}
		// Only the last step gets the watermark, because an earlier piece would close windows whose rows are still to come.
		marks := operator.NoMarks
		for _, s := range w.Steps {
			if s.Tick <= created {
				marks = s.At(created)
			}
		}
		// With a backlog the target is run again, after it has had the chance to store what it has produced.
		if err := t.endHistory(operator.PhaseLast, marks); err != nil || t.ops.frag.Backlog() {
			return err
		}
		if err := t.endTransfer(); err != nil {
			return err
		}
		t.applied = created
		t.positions.arrivals = 0 // the positions of a backfill do not cover the later steps that had arrived by then
		t.data.EndHistory(created)
		t.output.last.Store(uint64(created))
		t.timer.soon.Store(true)
		return t.phase.finish(phaseBackfilling)
	}
	return nil
}

// endsPieces tells whether the operators have to end what they were given of the history, so that it can be stored. Until then a group that comes in
// many pieces is read, written and put out once for all of them.
func (t *target) endsPieces() bool {
	inMemory := t.rt.memory.TickBytes() + t.rt.usage.dirty.Load()
	return inMemory > t.rt.cfg.DirtyBytes || time.Since(t.timer.dirtyFrom) > t.timer.maxAge(t.backfilling())/2
}

// endHistory ends a piece of the backfill, or its last step. It only counts the rows that the operators' state has anyway.
func (t *target) endHistory(phase operator.Phase, marks operator.Marks) error {
	if err := t.syncIndexes(); err != nil {
		return err
	}
	if !t.data.Silent() {
		return t.endLoudly(phase, marks)
	}
	t.ops.frag.SetPhase(phase)
	defer t.ops.frag.SetPhase(operator.PhaseLive)
	more, ok, err := t.ops.frag.EndQuietly(t.view.Created, marks)
	if err != nil {
		return err
	}
	if !ok {
		return t.endLoudly(phase, marks)
	}
	t.partial = 0
	t.ops.handled(&record.Delta{})
	t.rows.add(t.view, t.ops.frag.TakeCounts())
	t.timer.touch()
	t.rows.rowsOut += max(0, more)
	t.data.CountHistory(more)
	return nil
}

// endLoudly is endHistory for rows that the operators must produce. The indexes must be current.
func (t *target) endLoudly(phase operator.Phase, marks operator.Marks) error {
	t.ops.frag.SetPhase(phase)
	defer t.ops.frag.SetPhase(operator.PhaseLive)
	out, err := t.ops.frag.EndTick(t.view.Created, marks)
	if err != nil {
		return err
	}
	t.partial = 0
	t.ops.handled(out)
	t.rows.add(t.view, t.ops.frag.TakeCounts())
	t.timer.touch()
	if !t.discardsBackfill() {
		t.rows.rowsOut += int64(out.N)
		err = t.data.ApplyHistory(t.view.Created, out)
	}
	t.ops.frag.Release()
	return err
}

// endPieces ends the pieces of the history that the operators hold. Called with mu held.
func (t *target) endPieces() error {
	if t.partial == 0 || !t.backfilling() || t.closed {
		return nil
	}
	// The caller is not a worker, and must not wait for a turn, so this work is not metered.
	t.ops.tick = t.view.Created
	err := t.endHistory(operator.PhasePiece, operator.NoMarks)
	t.endWork(err)
	return err
}
