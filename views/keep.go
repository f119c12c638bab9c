package views

import (
	"github.com/millrace/millrace/internal/ids"
)

// KeepChanges tells, by view, up to which tick all durable readers of its changes, such as sinks, have taken them: later changes are kept longer than the
// retention says, but not beyond RetainBytes. The map isn't changed any more.
func (rt *Runtime) KeepChanges(taken map[ids.StreamID]ids.Tick) { rt.taken.Store(&taken) }

// HeldChanges returns how many bytes of a view's changes are there only for that reason, in the partitions here.
func (rt *Runtime) HeldChanges(view ids.StreamID) (bytes uint64) {
	for _, t := range rt.all.Load().targets {
		if t.view.ID == view && t.plan.Last {
			bytes += uint64(t.late.Load())
		}
	}
	return bytes
}
