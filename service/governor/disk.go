package governor

import (
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/proto/internalv1"
)

// diskLookahead is how far ahead the fall of the free space is projected. It covers a round, the pause, and what the stores have yet to flush.
const diskLookahead = 3

// disk is the state of this node's disk, in bytes.
type disk struct {
	free    int64
	reserve int64 // below it, the node rejects appends; 0: it has none
	falling int64 // per second
}

// watched reports whether the disk could become short within a few rounds.
func (d disk) watched() bool { return d.free < 8*d.reserve }

// short reports whether the reserve would soon be reached.
func (d disk) short() bool { return d.free-diskLookahead*max(d.falling, 0) < d.reserve+d.reserve/2 }

// needsInput reports whether appends are about to be rejected, which is worse than a paused view that cannot resume.
func (d disk) needsInput() bool { return d.free < d.reserve+d.reserve/4 }

// resumeAbove returns the free space at which a view of some size has room to grow again.
func (d disk) resumeAbove(size int64) int64 { return 3*d.reserve + size/2 }

// fastest returns the running views among some that grow at least half as fast as any of them, and the growth of all.
func fastest(c *catalogcache.Snapshot, among []*internalv1.Usage) (out []*internalv1.Usage, growth int64) {
	var most int64
	for _, u := range among {
		if def := c.Views[ids.StreamID(u.Id)]; def != nil && def.Pause == nil && def.Table == 0 && def.ReplacedBy == 0 && !def.Alert.GetBuiltIn() && u.GrowthBytes > 0 {
			out, growth, most = append(out, u), growth+u.GrowthBytes, max(most, u.GrowthBytes)
		}
	}
	return slices.DeleteFunc(out, func(u *internalv1.Usage) bool { return u.GrowthBytes < most/2 }), growth
}

// forDisk pauses the views that grow fastest before they fill this node's disk. If the logs are what fills it, a pause would only hold more of them.
func (s *Service) forDisk(c *catalogcache.Snapshot, d disk, local []*internalv1.Usage) (out []*internalv1.ControlView) {
	if !d.short() {
		return nil
	}
	large := slices.DeleteFunc(slices.Clone(local), func(u *internalv1.Usage) bool { return u.DiskBytes < d.reserve/16 })
	chosen, growth := fastest(c, large)
	if copies := int64(min(int(c.State.Replicas), len(c.State.Members))); growth*copies < d.falling/4 {
		return nil
	}
	for _, u := range chosen {
		reason := fmt.Sprintf("the disk of node %s was about to fill up, and the view occupied %s there and grew by %s per second",
			c.Name(string(s.Self)), resource.SizeText(u.DiskBytes), resource.SizeText(u.GrowthBytes))
		out = append(out, s.pause(c.Views[ids.StreamID(u.Id)], &internalv1.ViewPause{Cause: internalv1.ViewPause_CAUSE_DISK_LOW, Reason: reason, SqlState: "53100", LimitBytes: u.DiskBytes}))
	}
	return out
}

func hasQuotas(st *internalv1.ClusterState) bool {
	return slices.ContainsFunc(st.ResourceGroups, func(g *internalv1.ResourceGroupDef) bool { return g.Limits[resource.OptionDiskQuota] > 0 })
}

// forQuotas pauses the growing views of the groups that are over their quota, and resumes those whose group has shrunk. complete says that all nodes
// have contributed to total.
func (s *Service) forQuotas(c *catalogcache.Snapshot, total map[uint64]*internalv1.Usage, complete bool, now time.Time) (out []*internalv1.ControlView) {
	members, used := map[string][]*internalv1.Usage{}, map[string]int64{}
	for _, def := range c.State.Views {
		if u := total[def.Id]; u != nil && def.Table == 0 && def.ReplacedBy == 0 {
			group := c.GroupOfView(def)
			members[group], used[group] = append(members[group], u), used[group]+u.DiskBytes
		}
	}
	for _, g := range c.State.ResourceGroups {
		quota := quotaOf(c, g.Name)
		if quota > 0 && used[g.Name] > quota {
			chosen, _ := fastest(c, members[g.Name])
			for _, u := range chosen {
				reason := fmt.Sprintf("the views of resource group %q occupied %s, which exceeds its disk_quota of %s, and this one occupied %s and grew fastest",
					g.Name, resource.SizeText(used[g.Name]), resource.SizeText(quota), resource.SizeText(u.DiskBytes))
				out = append(out, s.pause(c.Views[ids.StreamID(u.Id)], &internalv1.ViewPause{Cause: internalv1.ViewPause_CAUSE_DISK_QUOTA, Reason: reason, SqlState: "53100", LimitBytes: quota}))
			}
		}
		if !complete || used[g.Name] > quota-quota/4 {
			continue
		}
		for _, u := range members[g.Name] {
			def := c.Views[ids.StreamID(u.Id)]
			if p := def.Pause; p.GetCause() == internalv1.ViewPause_CAUSE_DISK_QUOTA && now.Sub(time.UnixMicro(p.TimeUs)) >= minDiskPause {
				out = append(out, resume(def))
			}
		}
	}
	return out
}

// nameLargest finds the largest view or table if these occupy more of the disk than the logs, and has the stores name it when they reject a write.
func (s *Service) nameLargest(c *catalogcache.Snapshot, local []*internalv1.Usage, logBytes uint64) {
	var largest *internalv1.Usage
	if len(local) > 0 && s.StateStore.Metrics().DiskBytes > logBytes {
		for _, u := range local {
			if u.DiskBytes > largest.GetDiskBytes() && c.NameOf(u.Id) != "" {
				largest = u
			}
		}
	}
	remedy := ""
	if largest.GetDiskBytes() < minLargestBytes {
		largest = nil
	} else {
		remedy = fmt.Sprintf("drop or shrink %q, which occupies %s", c.NameOf(largest.Id), resource.SizeText(largest.DiskBytes))
	}
	s.largest.Store(largest)
	s.LogStore.SetSpaceRemedy(remedy)
	s.StateStore.SetSpaceRemedy(remedy)
}

// minLargestBytes is the size below which no view is worth naming as the cause of a full disk.
const minLargestBytes = 8 << 20

// LargestView returns the view or table that is the likeliest cause of a shortage of disk space on this node, or 0 if the logs are.
func (s *Service) LargestView() uint64 { return s.largest.Load().GetId() }
