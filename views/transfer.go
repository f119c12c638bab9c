package views

import (
	"errors"
	"slices"

	"github.com/millrace/millrace/dataflow/inherit"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/views/graph"
	"github.com/millrace/millrace/views/probe"
	"github.com/millrace/millrace/views/scheduler"
)

// A target of an heir first takes over the old view's state, and then runs an ordinary backfill of whatever input it still needs.

// transfer is a target's progress in taking over the old view's state.
type transfer struct {
	*inherit.Transfer
	from   *bequest
	copied bool
}

// inherit makes a target that has just been loaded without state start from a bequest.
func (t *target) inherit(from *bequest) {
	from.users.Add(1)
	steps := &t.view.Inherits[t.plan.Index]
	t.transfer, t.ops.inherits = &transfer{Transfer: inherit.NewTransfer(*steps, t.plan.Ops, from.old.Plan, from), from: from}, steps
	t.transfer.Selection, t.ops.expected, t.output.partial = t.view.Selection, t.transfer.Expected, !t.plan.Last && steps.PartialOutput(t.plan.Ops)
	t.transfer.LookedUp = t.lookedUp
	t.transfer.At = inherit.Position{Partition: int(t.p), Width: t.view.Partitions, OldWidth: from.old.Partitions}
	t.positions.cut = from.cutFor(t.plan, t.p, t.skips)
	t.loaded = t.positions.cut
	t.output.base = t.output.base && !steps.Silent // a reader that needs the backfill's rows must not get some of them
	t.data.BeginTransfer(t.ops.account.Meter().Trickle)
	t.transferring.Store(true)
}

// skips reports whether the backfill ignores the rows of an input. Called with mu held.
func (t *target) skips(in *graph.Input) bool {
	return t.ops.inherits != nil && (in.Leaf < 0 || slices.Contains(t.ops.inherits.Skipped, in.Leaf))
}

// discardsBackfill reports whether the output of the backfill is not wanted. Called with mu held.
func (t *target) discardsBackfill() bool {
	return t.ops.inherits != nil && t.ops.inherits.DiscardsOutput()
}

// runTransfer does one step of the transfer, and reports whether the target has more to do. succession wakes a target that has to wait.
func (t *target) runTransfer() (more bool) {
	defer func() {
		if !more || !t.transferring.Load() {
			t.leaveTransfers()
		}
	}()
	if t.view.halted() || !t.mayBegin() { // nothing could be flushed
		return false
	}
	// Beside steady light work, transfers leave half of the workers free. That work would otherwise wait for their steps. A transfer keeps its
	// place between steps, so that few share the memory, and their flushes are large and rare.
	running := &t.rt.succession.transfers
	if !t.inTransfers.Swap(true) {
		running.Add(1)
	}
	if int(running.Load()) > max(t.rt.cfg.Workers/2, 1) && t.view.usage.Shared() {
		return false
	}
	defer t.probing.account.Free()
	if err := scheduler.Guard(t.rt.log, t.lookUpInherited); err != nil {
		if !errors.Is(err, errPostponed) {
			t.rt.failView(t.view, err)
		}
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return false
	}
	// The previous step is stored first, so that a full disk stops the transfer instead of filling the memory.
	err := t.settle(nil)
	if errors.Is(err, fault.Of(fault.Exhausted)) {
		return false
	}
	copied := t.transfer.copied
	if err == nil {
		err = errors.Join(scheduler.Guard(t.rt.log, t.transferStep), t.data.Release())
	}
	if err == nil && (t.transfer.copied != copied || !t.transferring.Load()) {
		err = t.storeTransfer()
	}
	t.ops.account.EndTurn()
	if err != nil {
		t.rt.failView(t.view, err)
	}
	return err == nil
}

// leaveTransfers frees the target's place among the running transfers, if it has one.
func (t *target) leaveTransfers() {
	if t.inTransfers.Swap(false) {
		t.rt.succession.transfers.Add(-1)
	}
}

// storeTransfer flushes the end of the state or of the rows. A batch can ingest only one of them, and only during the backfill. A full disk
// postpones the flush. Called with mu held.
func (t *target) storeTransfer() error {
	t.ops.account.Begin(true)
	defer t.ops.account.End()
	if err := t.flush(); !errors.Is(err, fault.Of(fault.Exhausted)) {
		return err
	}
	return nil
}

// transferStep copies some state, or passes on some rows. Called with mu held.
func (t *target) transferStep() (err error) {
	t.view.usage.BePatient() // the old view is in use meanwhile
	t.ops.beginWork(t.view.Created)
	defer func() { t.endWork(err) }()
	t.timer.touch()
	x := t.transfer
	if !x.copied { // the operators read their state when they are built
		x.copied, err = x.CopyState(t.data.State())
		return err
	}
	if t.ops.frag == nil {
		if err := t.ops.compile(t.data, t.watchOps); err != nil {
			return err
		}
	}
	done, err := t.emitInherited()
	if t.transferring.Store(!done); !slices.ContainsFunc(t.ops.probes, (*probe.Join).Waits) {
		t.trimProbeCache()
	}
	return err
}

// emitInherited passes on some rows of the old view; see inherit.Transfer.Emit. Called with mu held.
func (t *target) emitInherited() (done bool, _ error) {
	if err := t.syncIndexes(); err != nil {
		return false, err
	}
	rows, done, err := t.transfer.Emit(t.ops.frag, t.data.State())
	switch {
	case err != nil || done:
		return done, err
	case rows == nil:
		return false, t.endLoudly(operator.PhasePiece, operator.NoMarks)
	}
	t.rows.rowsOut += int64(rows.N)
	return false, t.data.ApplyHistory(t.view.Created, rows)
}

// endTransfer releases the old view's state. Called with mu held.
func (t *target) endTransfer() {
	if x := t.transfer; x != nil {
		_ = x.Close() // the scan has reported its errors already
		x.from.release()
		t.transfer = nil
		t.transferring.Store(false)
		t.leaveTransfers()
	}
}

// resumeOperators ends the suspension of the operators that were kept, at the end of the backfill. Called with mu held.
func (t *target) resumeOperators() error {
	if t.ops.inherits == nil {
		return nil
	}
	if err := t.ops.expected.Check(t.data.State()); err != nil {
		return err
	}
	t.ops.inherits, t.ops.expected, t.ops.opBase = nil, nil, t.ops.opRows()
	return t.ops.compile(t.data, t.watchOps)
}
