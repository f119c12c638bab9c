package views

import (
	"errors"
	"slices"
	"sync"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/inherit"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/opstate"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/views/graph"
	"github.com/millrace/millrace/views/probe"
	"github.com/millrace/millrace/views/scheduler"
)

// A target that inherits state runs an inherit.Transfer. The steps that precede the backfill's input make up phaseInheriting, and the others
// follow at the end of the backfill. This file schedules the steps, and stores their results.

// beginTransfer makes a target that has just been opened without state start from the state of the old view.
func (t *target) beginTransfer(from *inheritedState) {
	from.users.Add(1)
	x := inherit.NewTransfer(t.view.Inherits[t.plan.Index], t.plan.Ops, from.old.Plan, from)
	x.Selection, x.At = t.view.Selection, inherit.Position{Partition: int(t.view.Slots.Of(t.p)), Width: t.view.Partitions, OldWidth: from.old.Partitions}
	t.inherited, t.ops.transfer = from, x
	t.positions.cut = from.cutFor(t.plan, t.p, t.skips)
	t.loaded = t.positions.cut
	// A reader that needs all rows of the backfill must not get only some of them.
	t.output.base, t.output.partial = t.output.base && !x.Silent, !t.plan.Last && x.PartialOutput(t.plan.Ops)
	t.data.BeginTransfer(t.ops.account.Meter().Trickle)
}

// skips reports whether the backfill ignores the rows of an input. Called with mu held.
func (t *target) skips(in *graph.Input) bool {
	return t.ops.transfer != nil && (in.Leaf < 0 || t.ops.transfer.Skips(in.Leaf))
}

// discardsBackfill reports whether the output of the backfill is not wanted. Called with mu held.
func (t *target) discardsBackfill() bool {
	return t.ops.transfer != nil && t.ops.transfer.DiscardsOutput()
}

// runTransfer does one step of phaseInheriting, and reports whether the target has more to do. inheritance.run wakes a target that has to wait.
func (t *target) runTransfer() (more bool) {
	// A transfer keeps its place between steps, so that few share the memory, and their flushes are large and rare.
	running := &t.rt.inheritance.transfers
	defer func() {
		if !more || t.phase.get() != phaseInheriting {
			running.remove(t)
		}
	}()
	if t.view.halted() || !t.mayBegin() { // nothing could be flushed
		return false
	}
	// Beside steady light work, transfers leave half of the workers free. That work would otherwise wait for their steps.
	if running.add(t) > max(t.rt.cfg.Workers/2, 1) && t.view.usage.Shared() {
		return false
	}
	// A lookup can take long, so it precedes the lock.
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
	before := t.ops.transfer.Phase()
	if err == nil {
		err = errors.Join(scheduler.Guard(t.rt.log, t.transferStep), t.data.Release())
	}
	if err == nil && t.ops.transfer.Phase() != before {
		err = t.storeTransfer()
	}
	t.ops.account.EndTurn()
	if err != nil {
		t.rt.failView(t.view, err)
	}
	return err == nil
}

// transferStep takes one step, and ends phaseInheriting once the next one must follow the backfill's input. Called with mu held.
func (t *target) transferStep() (err error) {
	t.view.usage.BePatient() // the old view is in use meanwhile
	t.ops.beginWork(t.view.Created)
	defer func() { t.endWork(err) }()
	t.timer.touch()
	if err := t.ops.transfer.Step(transferReceiver{t}); err != nil {
		return err
	}
	// Rows that wait for a lookup still need what is cached for them.
	if !slices.ContainsFunc(t.ops.probes, (*probe.Join).Waits) {
		t.trimProbeCache()
	}
	if t.ops.transfer.Phase() == inherit.SendingLateRows {
		return t.phase.finish(phaseInheriting)
	}
	return nil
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

// sendLateRows takes one of the steps that follow the backfill's input, and reports whether none is left. Called with mu held.
func (t *target) sendLateRows() (done bool, _ error) {
	if x := t.ops.transfer; x != nil {
		if err := x.Step(transferReceiver{t}); err != nil || x.Phase() != inherit.Done {
			return false, err
		}
		t.releaseInherited()
	}
	return true, nil
}

// releaseInherited releases the old view's state, if the target still has it. Called with mu held.
func (t *target) releaseInherited() {
	if t.inherited == nil {
		return
	}
	_ = t.ops.transfer.Close() // the scan has reported its errors already
	t.inherited.release()
	t.inherited = nil
	t.rt.inheritance.transfers.remove(t)
}

// endTransfer ends the suspension of the operators that were kept, at the end of the backfill. Called with mu held.
func (t *target) endTransfer() error {
	if t.ops.transfer == nil {
		return nil
	}
	if err := t.ops.transfer.Verify(t.data.State()); err != nil {
		return err
	}
	t.ops.transfer, t.ops.opBase = nil, t.ops.opRows()
	return t.ops.compile(t.data, t.watchOps)
}

// transferReceiver implements inherit.Receiver. Its methods are called with mu held.
type transferReceiver struct{ *target }

func (t transferReceiver) State() opstate.State { return t.data.State() }

func (t transferReceiver) Fragment() (*dataflow.Fragment, error) {
	if t.ops.frag == nil {
		if err := t.ops.compile(t.data, t.watchOps); err != nil {
			return nil, err
		}
	}
	// Rows follow, and the entries of an index are written with them.
	return t.ops.frag, t.syncIndexes()
}

func (t transferReceiver) EndPiece() error { return t.endLoudly(operator.PhasePiece, operator.NoMarks) }

func (t transferReceiver) AddOutput(rows *record.Delta) error {
	t.rows.rowsOut += int64(rows.N)
	return t.data.ApplyHistory(t.view.Created, rows)
}

// runningTransfers has the targets that are taking steps in phaseInheriting. Its zero value is empty.
type runningTransfers struct {
	mu      sync.Mutex // after all other locks
	targets map[*target]bool
}

// add adds a target unless it is present, and returns the number of targets.
func (r *runningTransfers) add(t *target) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.targets == nil {
		r.targets = map[*target]bool{}
	}
	r.targets[t] = true
	return len(r.targets)
}

func (r *runningTransfers) remove(t *target) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.targets, t)
}
