package views

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/dataflow/inherit"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/views/graph"
	"github.com/millrace/millrace/views/memory"
	"github.com/millrace/millrace/views/probe"
	"github.com/millrace/millrace/views/progress"
	"github.com/millrace/millrace/views/store"
)

// operators owns the compiled operators of one target, and accounts for the memory in which they work. target.mu guards it, but the
// worker that is running the target may ask nextDue and nextTick without it.
type operators struct {
	// immutable
	*published
	budget   *memory.Budget
	view     *view
	plan     *graph.Target
	p        ids.PartitionID
	firstNew ids.Tick // the open tick when the target was loaded

	frag     *dataflow.Fragment // nil until the first work, and after dropScratch
	opBase   []uint64           // rows out by operator, of fragments that were dropped
	opTimes  []uint64           // nanoseconds of CPU time by operator
	transfer *inherit.Transfer  // set until the end of a backfill that has begun with the state of an old view

	probes        []*probe.Join // of frag
	probedThrough ids.Tick      // they have the right rows for the current work up to this tick

	// the tick in progress
	tick    ids.Tick          // 0: none
	account memory.Account    // the memory that the operators hold for it
	keys    operator.KeyUsage // the same by key
	hurry   atomic.Bool       // it is to be abandoned; may be set without the lock

	// scratch memory; see scratch.go
	scratch int64     // bytes reported to budget
	pushed  int64     // workBytes of the tick's rows so far
	largest int64     // the highest workBytes of a tick's input and output since frag was compiled
	worked  time.Time // when the last work ended
}

// compile creates the operators over a target's state. They call watch as their memory grows.
func (o *operators) compile(data *store.Partition, watch func(more int64) error) (err error) {
	// Operators produce constant rows, and the row of an aggregate without input, in partition 0. They therefore count from the keyless partition.
	width := ids.Slot(o.view.Partitions)
	number := ids.PartitionID((o.view.Slots.Of(o.p) + width - o.view.Keyless) % width)
	env := operator.Env{
		Mode: dataflow.Live, State: data.State(), Partition: number, AppendOnly: o.plan.AppendOnly, Room: o.budget.Buffers(), Watch: watch,
		Withhold: true, Meter: o.account.Meter, PartBytes: o.view.usage.PartBytes(), SetAside: o.view.Def.Incomplete != "", Keys: &o.keys,
		Clock: func() int64 { return o.account.Meter().Elapsed() }, Probing: true, Holds: o.plan.Holds,
	}
	if o.transfer != nil {
		o.transfer.Configure(&env)
	}
	if o.view.Patch || o.transfer != nil && o.transfer.Recomputes {
		if err := o.view.Selection.Restrict(o.plan.Index, &env); err != nil {
			return err
		}
	}
	if o.frag, err = dataflow.New(o.plan.Ops, env); err != nil {
		return err
	}
	o.probes, o.probedThrough = nil, 0
	for _, p := range o.plan.Probes {
		op, ok := o.frag.Operator(p.Op).(operator.Prober)
		if !ok {
			return operator.Defect("operator %d cannot look up its right rows", p.Op)
		}
		j, err := probe.NewJoin(p, op)
		if err != nil {
			return err
		}
		o.probes = append(o.probes, j)
	}
	return nil
}

// probedBytes returns the memory of the rows that joins have looked up.
func (o *operators) probedBytes() (sum int64) {
	for _, j := range o.probes {
		sum += j.Bytes()
	}
	return sum
}

// beginWork starts the work on a tick. target.mu is held from here until endWork.
func (o *operators) beginWork(tick ids.Tick) {
	o.tick, o.keys = tick, operator.KeyUsage{}
	o.account.Begin(tick <= o.view.Created)
}

// endWork ends the work on a tick, and records which tick and key have caused an error.
func (o *operators) endWork(err error) {
	if o.account.End(); o.frag != nil {
		o.frag.AddOpTimes(o.opTimes)
	}
	if err != nil && !errors.Is(err, fault.Of(fault.Canceled)) {
		o.view.failedTick.CompareAndSwap(0, uint64(o.tick))
		o.blameKey(err)
	}
	o.tick = 0
}

// watch accounts for the growth of the tick in progress. It returns an error if the tick exceeds its memory limit, or is abandoned.
func (o *operators) watch(more int64) error {
	if o.hurry.Load() {
		return fault.New(fault.Canceled, "partition %d of view %q has stopped on this node", o.p, o.view.Name)
	}
	o.account.AwaitTurn(&o.hurry)
	o.keys.Grow(more)
	return o.account.Grow(more)
}

// watchState is watch for the state in memory. Reads and flushes access it too, but outside any tick.
func (o *operators) watchState(more int64) error {
	if o.tick == 0 {
		return nil
	}
	return o.watch(more)
}

// nextDue returns the lowest watermark at which the operators release rows that they hold back.
func (o *operators) nextDue() int64 {
	if o.frag != nil {
		if due, ok := o.frag.NextDue(); ok {
			return due
		}
	}
	return progress.DueNever
}

// nextTick returns the lowest tick at which time alone changes rows.
func (o *operators) nextTick() ids.Tick {
	if o.frag != nil {
		if tick, ok := o.frag.NextTick(); ok {
			return max(tick, o.view.Created+1) // inherited state can be overdue under a shorter lifetime
		}
	}
	return maxTick
}

// opRows returns how many rows each operator has produced.
func (o *operators) opRows() []uint64 {
	if o.frag == nil {
		return o.opBase
	}
	rows := o.frag.OpRows(nil)
	for i := range min(len(rows), len(o.opBase)) {
		rows[i] += o.opBase[i]
	}
	return rows
}

// free removes the operators' memory from the accounts, when the target is closed.
func (o *operators) free() {
	o.account.Free()
	o.budget.AddScratch(-o.scratch)
	o.scratch = 0
}
