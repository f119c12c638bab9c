package views

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/resource"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// ReasonCrashed is the reason of the failure of a view that Quarantine suspects.
const ReasonCrashed = "VIEW_CRASHED"

// Quarantine knows which views may have crashed an earlier process. Its methods must not block for long.
type Quarantine interface {
	// Suspects reports whether a view must not start.
	Suspects(view ids.StreamID) bool
	// SetLarge records whether a view holds so much memory that it is to be suspected if the process ends now.
	SetLarge(view ids.StreamID, large bool)
	// Keep forgets the suspects for which keep returns false.
	Keep(keep func(ids.StreamID) bool)
}

// pause is what keeps a view from running on all nodes. A paused view is loaded, holds its input and ships its state like any other, but none of
// its tasks does any work. To the rest of the runtime it is therefore only a view that lags.
type pause struct {
	def   *internalv1.ViewPause // nil: the view is not paused
	input *view                 // the paused view that it reads, if the pause is not its own
}

// failure is why a view has stopped on this node.
type failure struct {
	err  error
	text string
	at   time.Time
}

// setPause sets the view's pause. It inherits that of an input, and above all one that has released its own input.
func (v *view) setPause(views func(ids.StreamID) *view) {
	v.pause.def, v.resumed = v.Def.Pause, v.Def.Run > 0
	for _, id := range v.Uses {
		up := views(id)
		if up == nil {
			continue
		}
		v.resumed = v.resumed || up.resumed
		if up.pause.def != nil && (v.pause.def == nil || up.pause.def.Released && !v.pause.def.Released) {
			v.pause = pause{def: up.pause.def, input: cmp.Or(up.pause.input, up)}
		}
	}
}

// releaseSuspects forgets the suspects that no longer need the quarantine, because the catalog has paused or dropped them. The caller holds registry.mu.
func (rt *Runtime) releaseSuspects() {
	if rt.quarantine == nil {
		return
	}
	rt.quarantine.Keep(func(id ids.StreamID) bool {
		v := rt.reg.views[id]
		return v != nil && v.failed.Load() != nil && v.Def.Pause == nil
	})
}

// halted reports whether the view is paused, or has failed on this node.
func (v *view) halted() bool { return v.pause.def != nil || v.failed.Load() != nil }

// markFailed stops the view on this node; the first reason stays.
func (v *view) markFailed(err error) bool {
	defer v.usage.Stop(err)
	return v.failed.CompareAndSwap(nil, &failure{err: err, text: err.Error(), at: time.Now()})
}

// CauseOf returns the cause with which an error pauses a view, or 0 if it is a failure.
func CauseOf(err error) internalv1.ViewPause_Cause {
	switch {
	case fault.HasReason(err, resource.ReasonViewMemory):
		return internalv1.ViewPause_CAUSE_MEMORY
	case fault.HasReason(err, ReasonCrashed):
		return internalv1.ViewPause_CAUSE_CRASH
	case fault.KindOf(err) == fault.TooLarge:
		return internalv1.ViewPause_CAUSE_LIMIT
	}
	return 0
}

// describeHalt sets the state and the error of a view that is paused or has failed. Only a statement gives a view the state paused here, because
// a pause for a limit must end the jobs that wait for the view, as a failure does.
func (v *view) describeHalt(st *internalv1.ViewStats) {
	f, p := v.failed.Load(), v.pause.def
	switch {
	case p != nil && (f == nil || v.pause.input == nil):
		st.State, st.LastError, st.Paused = StateFailed, v.pauseReason(), p.Cause != internalv1.ViewPause_CAUSE_FAILURE
		if catalog.PausedByStatement(p) {
			st.State = StatePaused
		}
	case f != nil && v.metDamage():
		st.State, st.LastError = StateHeld, f.text
	case f != nil:
		st.State, st.LastError, st.Paused = StateFailed, f.text, v.pauses.Load() && CauseOf(f.err) != 0
	}
}

func (v *view) pauseReason() string {
	if v.pause.input != nil {
		return fmt.Sprintf("it reads view %q, which is paused", v.pause.input.Name)
	}
	return v.pause.def.Reason
}

// failure returns the error for the readers of a view that is paused or has failed, or nil.
func (v *view) failure() error {
	if !v.halted() {
		return nil
	}
	var st internalv1.ViewStats
	v.describeHalt(&st)
	if st.State == StateHeld {
		return unreadable(v.View, st.LastError)
	}
	if st.State == StatePaused {
		name := cmp.Or(v.pause.input, v).Name
		return fault.SQL(fault.Conflict, "55000", "view %q is paused: %s; resume %q with ALTER MATERIALIZED VIEW name RESUME", v.Name, st.LastError, name).WithReason(ReasonViewPaused)
	}
	if v.hasRestrictedReaders() {
		st.LastError = "SHOW VIEWS has the cause" // which can quote values
	}
	err := fault.New(fault.Conflict, "view %q has failed: %s", v.Name, st.LastError).WithReason(ReasonViewFailed)
	if st.Paused {
		err.Message = fmt.Sprintf("view %q is paused: %s", v.Name, st.LastError)
	}
	if err.SQLState = v.pause.def.GetSqlState(); v.pause.def == nil {
		err.SQLState = SQLStateOf(v.failed.Load().err)
	}
	return err
}

// hasRestrictedReaders reports whether row security or column grants hide a part of the view from some of its readers.
func (v *view) hasRestrictedReaders() bool {
	st := v.rt.latest.Load()
	i := slices.IndexFunc(st.Views, func(d *internalv1.ViewDef) bool { return d.Id == v.Def.Id }) // v.Name does not follow a rename
	return i < 0 || slices.ContainsFunc(st.Access.GetObjects(), func(o *internalv1.ObjectAccess) bool {
		return o.Name == st.Views[i].Name && (o.RowSecurity || len(o.Columns) > 0)
	})
}

// SQLStateOf returns the SQLSTATE that the readers of a view get for its error, or "" for that of a conflict.
func SQLStateOf(err error) string {
	var e *fault.Error
	if errors.As(err, &e) && e.Kind == fault.TooLarge {
		return e.SQLState
	}
	return ""
}
