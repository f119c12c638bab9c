package governor

import (
	"cmp"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/views"
)

// recomputeDelays spaces the attempts to compute a view again, whose tables may keep changing without being corrected.
var recomputeDelays = retry.Backoff{Min: 2 * time.Second, Max: 10 * time.Minute}

// minDiskPause is how long a view stays paused for disk space at least. Sizes settle only after the stores have flushed and compacted.
const minDiskPause = 10 * time.Second

func (s *Service) pause(def *internalv1.ViewDef, p *internalv1.ViewPause) *internalv1.ControlView {
	cmd := control(def)
	p.Node, cmd.Action = string(s.Self), &internalv1.ControlView_Pause{Pause: p}
	return cmd
}

func resume(def *internalv1.ViewDef) *internalv1.ControlView {
	cmd := control(def)
	cmd.Action = &internalv1.ControlView_Resume{Resume: true}
	return cmd
}

func release(def *internalv1.ViewDef) *internalv1.ControlView {
	cmd := control(def)
	cmd.Action = &internalv1.ControlView_Release{Release: true}
	return cmd
}

func recompute(def *internalv1.ViewDef) *internalv1.ControlView {
	cmd := control(def)
	cmd.Action = &internalv1.ControlView_Recompute{Recompute: true}
	return cmd
}

func setAside(def *internalv1.ViewDef, reason string) *internalv1.ControlView {
	cmd := control(def)
	cmd.Action = &internalv1.ControlView_SetAside{SetAside: reason}
	return cmd
}

// maySetAside reports whether a view can continue without a key.
func (s *Service) maySetAside(c *catalogcache.Snapshot, def *internalv1.ViewDef, k *views.LargeKey) bool {
	primary, _ := c.Primary(ids.PartitionID(k.Key.Partition))
	return primary == s.Self && catalog.MaySetAside(c.State, def, k.Key, uint64(k.Epoch))
}

// forFailures pauses the views that have exceeded a limit on this node. Any other failure may end with a restart of the node, so it stays local until
// the view has held its input for too long.
func (s *Service) forFailures(c *catalogcache.Snapshot, failures []views.Failure) (out []*internalv1.ControlView) {
	for _, f := range failures {
		def := c.Views[ids.StreamID(f.Def.Id)]
		if def == nil || def.Table != 0 || def.Run != f.Def.Run || def.CreatedTick != f.Def.CreatedTick {
			continue
		}
		p := &internalv1.ViewPause{Cause: views.CauseOf(f.Err), Reason: f.Err.Error(), SqlState: views.SQLStateOf(f.Err), Tick: uint64(f.Tick), LimitBytes: f.MemoryLimit}
		switch {
		case f.SetsAside():
			out = append(out, setAside(def, p.Reason))
		case f.LargeKey != nil && s.maySetAside(c, def, f.LargeKey):
			cmd := setAside(def, p.Reason)
			cmd.Key, cmd.Epoch = proto.CloneOf(f.LargeKey.Key), uint64(f.LargeKey.Epoch)
			out = append(out, cmd)
		case p.Cause != 0 && catalog.MayPause(def):
			out = append(out, s.pause(def, p))
		case time.Since(f.Since) >= cmp.Or(c.Hold(def), resource.DefaultHold):
			p.Cause, p.Released = internalv1.ViewPause_CAUSE_FAILURE, s.holdExpired(c, def, time.Since(f.Since))
			out = append(out, s.pause(def, p))
		}
	}
	return out
}

// forPauses resumes the paused views whose cause has ended, and releases the input of those that have held it for too long.
func (s *Service) forPauses(c *catalogcache.Snapshot, d disk, now time.Time) (out []*internalv1.ControlView) {
	for _, def := range c.PausedViews() {
		p := def.Pause
		age, id := now.Sub(time.UnixMicro(p.TimeUs)), ids.StreamID(def.Id)
		// Only the node that has paused a view knows whether its own limits have changed.
		node := c.Members[ids.NodeID(p.Node)]
		mine := p.Node == string(s.Self) || (node == nil || node.State == internalv1.MemberState_MEMBER_STATE_REMOVED) && s.Coord.IsLeader()
		forData := p.Cause == internalv1.ViewPause_CAUSE_MEMORY || p.Cause == internalv1.ViewPause_CAUSE_LIMIT
		memoryRaised := p.Cause == internalv1.ViewPause_CAUSE_MEMORY && mine && s.Views.MemoryLimit(id) > p.LimitBytes
		switch {
		case memoryRaised && len(def.AsideKeys) > 0 && p.Tick <= def.AsideKeys[0].RecordedTick && s.Views.MayRecompute(id):
			out = append(out, recompute(def)) // setting the key aside did not help, so it was no larger than others
		case memoryRaised,
			p.Cause == internalv1.ViewPause_CAUSE_DISK_LOW && mine && age >= minDiskPause && d.free >= d.resumeAbove(p.LimitBytes),
			p.Cause == internalv1.ViewPause_CAUSE_DISK_QUOTA && s.Coord.IsLeader() && quotaRaised(c, def):
			out = append(out, resume(def))
		case forData && age >= recomputeDelays.Delay(int(def.Recomputations)+1) && s.Views.MayBeCorrected(id, ids.Tick(p.Tick)):
			out = append(out, recompute(def))
		case !p.Released && (s.Coord.IsLeader() && s.holdExpired(c, def, age) || d.needsInput()):
			out = append(out, release(def))
		}
	}
	return out
}

// holdExpired reports whether a view that stopped some time ago releases its input. That can cost a view its result, which only a hold that an
// operator has set may do.
func (s *Service) holdExpired(c *catalogcache.Snapshot, def *internalv1.ViewDef, stopped time.Duration) bool {
	if hold := c.Hold(def); hold > 0 {
		return stopped >= hold
	}
	return stopped >= resource.DefaultHold && s.Views.MayRecompute(ids.StreamID(def.Id))
}

func quotaOf(c *catalogcache.Snapshot, group string) int64 {
	return catalog.ResourceGroup(c.State, group).GetLimits()[resource.OptionDiskQuota]
}

func quotaRaised(c *catalogcache.Snapshot, def *internalv1.ViewDef) bool {
	quota := quotaOf(c, c.GroupOfView(def))
	return quota == 0 || quota > def.Pause.LimitBytes
}
