package source

import (
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/views/graph"
	"github.com/millrace/millrace/views/memory"
	"github.com/millrace/millrace/views/scheduler"
)

// Owner is the running view that a Set belongs to. Its methods are called with locks held, and must not block.
type Owner interface {
	// Failed reports whether the view has failed on this node.
	Failed() bool
	// Fail stops the view on this node, because it could not compute a tick. tick is 0 if that is not known.
	Fail(tick ids.Tick, err error)
	// Restart requests that the whole view be recomputed at a new created_tick.
	Restart()
	// Watched reports whether a client waits for the view's ticks. Its sources are then not deferred.
	Watched() bool
	// Worked reports that a source has read a chunk.
	Worked()
}

// Mode says how the sources of a view run.
type Mode struct {
	Tasks    *scheduler.Group
	Usage    *memory.View
	Paused   bool // the sources accept readers, and read nothing
	Released bool // they do not keep logs, or the changes of other views, from being removed
}

// Set holds what the sources of one view share on a node. It is safe for concurrent use.
type Set struct {
	host       *Host
	view       *graph.View
	owner      Owner
	mode       Mode
	workspaces []workspacePool // by graph.Source.Index

	blocked    atomic.Pointer[blockage]
	lastBulk   atomic.Uint64
	deferredTo ids.Tick // guarded by deferredSources.mu
}

// NewSet returns the set for a view.
func (h *Host) NewSet(v *graph.View, owner Owner, mode Mode) *Set {
	return &Set{host: h, view: v, owner: owner, mode: mode, workspaces: make([]workspacePool, len(v.Sources))}
}

// LastBulk returns the commit tick of the bulk transaction that one of the sources has read last, or 0.
func (set *Set) LastBulk() ids.Tick { return ids.Tick(set.lastBulk.Load()) }

// LastDeferred returns the last tick whose reading was deferred, or 0.
func (set *Set) LastDeferred() ids.Tick {
	set.host.deferred.mu.Lock()
	defer set.host.deferred.mu.Unlock()
	return set.deferredTo
}

// WakeDeferred schedules the sources that are deferred. Call it after Owner.Watched has become true.
func (set *Set) WakeDeferred() { set.host.deferred.wakeView(set.view) }

// TakeKeyLoad returns the keys that one of the view's sources has sampled in all local partitions since the last call, or nil.
func (set *Set) TakeKeyLoad(plan *graph.Source) *internalv1.KeyLoad {
	return set.workspaces[plan.Index].keys.Take()
}

// FreeIdle frees the shared scratch memory that has not been used for memory.ScratchIdle.
func (set *Set) FreeIdle(now time.Time) {
	for i := range set.workspaces {
		set.workspaces[i].rest(now)
	}
}

// Free frees all shared scratch memory. Call it after the sources have stopped.
func (set *Set) Free() {
	for i := range set.workspaces {
		set.workspaces[i].clear()
	}
}
