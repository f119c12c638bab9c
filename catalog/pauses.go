package catalog

import (
	"cmp"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// maxPauseReason bounds ViewPause.Reason and ViewDef.Incomplete, in bytes.
const maxPauseReason = 2048

// MaxAsideKeys bounds ViewDef.AsideKeys.
const MaxAsideKeys = 16

// MayPause reports whether a view can be paused for a limit. Writers depend on a table, and a replacement that exceeds a limit is abandoned instead.
func MayPause(def *internalv1.ViewDef) bool {
	return def.Table == 0 && def.Replaces == 0 && def.ReplacedBy == 0
}

// PausedByStatement reports whether a user has requested a pause. It may be nil.
func PausedByStatement(p *internalv1.ViewPause) bool {
	return p.GetCause() == internalv1.ViewPause_CAUSE_STATEMENT
}

func controlView(w *workingState, cmd header, res *internalv1.CommandResult, c *internalv1.ControlView) error {
	at := viewIndex(w.st, c.Id)
	if c.Run != nil && (at < 0 || w.st.Views[at].Run != *c.Run || w.st.Views[at].CreatedTick != c.CreatedTick) {
		return nil
	}
	if at < 0 || w.st.Views[at].Table != 0 || c.Run == nil && w.st.Views[at].ReplacedBy != 0 {
		return fault.SQL(fault.Conflict, sqlInUse, "the view was dropped or replaced concurrently; run the statement again").WithReason(ReasonBeingReplaced)
	}
	was := w.st.Views[at]
	switch action := c.Action.(type) {
	case *internalv1.ControlView_Pause:
		return pauseView(w, cmd, res, at, action.Pause)
	case *internalv1.ControlView_Resume:
		if was.Pause == nil {
			res.Notice = quote(was.Name) + " is not paused, skipping"
			return nil
		}
		def := reloadView(w, at)
		def.Pause, def.Recomputations = nil, 0
	case *internalv1.ControlView_Recompute:
		if was.Pause != nil && cmd.Tick > was.CreatedTick && !IsPatch(was) {
			def := reloadView(w, at)
			def.Pause, def.Incomplete, def.AsideKeys, def.CreatedTick, def.Recomputations = nil, "", nil, cmd.Tick, was.Recomputations+1
			restartWithGroup(w, def)
		}
	case *internalv1.ControlView_Release:
		if was.Pause != nil && !was.Pause.Released {
			reloadView(w, at).Pause.Released = true
		}
	case *internalv1.ControlView_SetAside:
		setAside(w, cmd, at, c)
	case *internalv1.ControlView_ResourceGroup:
		if err := checkResourceGroup(w.st, action.ResourceGroup); err != nil {
			return err
		}
		for i, v := range w.st.Views {
			if i == at || v.Replaces == c.Id {
				w.editView(i).ResourceGroup = action.ResourceGroup
			}
		}
	case *internalv1.ControlView_History:
		if Pending(w.st, c.Id) != nil { // the replacement has its own definition
			return beingReplaced(objectOf(was), "change its history")
		}
		def := w.editView(at)
		def.HistoryUs, def.Sql = action.History.GetHistoryUs(), action.History.GetSql()
	default:
		return fault.New(fault.Invalid, "the command has no action")
	}
	return nil
}

func pauseView(w *workingState, cmd header, res *internalv1.CommandResult, at int, pause *internalv1.ViewPause) error {
	was := w.st.Views[at]
	byUser := PausedByStatement(pause)
	switch {
	case pause == nil:
		return fault.New(fault.Invalid, "the pause has no cause")
	case was.Pause != nil && (!byUser || PausedByStatement(was.Pause)):
		res.Notice = quote(was.Name) + " is already paused, skipping"
		return nil
	case byUser && HasUsersReplacement(w.st, was.Id):
		return beingReplaced(viewObject(w.st, was.Id), "pause it")
	case byUser:
		dropPending(w, was.Id)
		at = viewIndex(w.st, was.Id)
	}
	def := reloadView(w, at)
	def.Pause = proto.CloneOf(pause)
	def.Pause.Reason, def.Pause.TimeUs = cutReason(pause.Reason), int64(cmd.TimeUs)
	if was.Pause != nil { // the user takes over an automatic pause, which must not extend its hold
		def.Pause.TimeUs, def.Pause.Released = was.Pause.TimeUs, was.Pause.Released
	}
	if pause.Tick > was.CreatedTick { // the last recomputation succeeded
		def.Recomputations = 0
	}
	return nil
}

// setAside marks a view as incomplete, and records the command's key if it has one.
func setAside(w *workingState, cmd header, at int, c *internalv1.ControlView) {
	was := w.st.Views[at]
	if c.GetSetAside() == "" || c.Key == nil && was.Incomplete != "" || c.Key != nil && !MaySetAside(w.st, was, c.Key, c.Epoch) {
		return
	}
	def := reloadView(w, at)
	if def.Incomplete = cmp.Or(def.Incomplete, cutReason(c.GetSetAside())); c.Key != nil {
		key := proto.CloneOf(c.Key)
		key.RecordedTick = cmd.Tick
		def.AsideKeys = append(def.AsideKeys, key)
	}
}

// MaySetAside reports whether a view can continue without a key that has failed in an epoch. The primary of a later epoch may have computed the tick
// with the key.
func MaySetAside(st *internalv1.ClusterState, def *internalv1.ViewDef, key *internalv1.AsideKey, epoch uint64) bool {
	return MayPause(def) && len(def.AsideKeys) < MaxAsideKeys && int(key.Partition) < len(st.Partitions) && st.Partitions[key.Partition].Epoch == epoch
}

// reloadView is editView for a change after which the nodes load the view again.
func reloadView(w *workingState, at int) *internalv1.ViewDef {
	def := w.editView(at)
	def.Run++
	return def
}

func cutReason(text string) string {
	return strings.ToValidUTF8(text[:min(len(text), maxPauseReason)], "")
}
