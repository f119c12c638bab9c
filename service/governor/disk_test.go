package governor

import (
	"slices"
	"testing"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/proto/internalv1"
)

const mib = 1 << 20

type leader struct{ Coordinator }

func (leader) IsLeader() bool { return true }

type recomputable struct {
	Views
	may bool
}

func (r recomputable) MayRecompute(ids.StreamID) bool { return r.may }

// cluster returns the views fast, slow and idle, and a table, in a default group with the given quota. slow has the given pause.
func cluster(quota int64, pause *internalv1.ViewPause) *catalogcache.Snapshot {
	st := &internalv1.ClusterState{
		Version: catalog.CurrentVersion, Replicas: 1, Members: []*internalv1.Member{{Id: "n1", Name: "n1"}},
		ResourceGroups: []*internalv1.ResourceGroupDef{{Name: resource.DefaultGroup, Limits: map[string]int64{resource.OptionDiskQuota: quota}}},
		Views:          []*internalv1.ViewDef{{Id: 1, Name: "fast"}, {Id: 2, Name: "slow", Pause: pause}, {Id: 3, Name: "idle"}, {Id: 4, Name: "table", Table: 5}},
	}
	c := &catalogcache.Snapshot{State: st, Views: map[ids.StreamID]*internalv1.ViewDef{}}
	for _, def := range st.Views {
		def.ResourceGroup, c.Views[ids.StreamID(def.Id)] = resource.DefaultGroup, def
	}
	return c
}

var usages = []*internalv1.Usage{
	{Id: 1, DiskBytes: 100 * mib, GrowthBytes: 20 * mib}, {Id: 2, DiskBytes: 100 * mib, GrowthBytes: mib}, {Id: 3, DiskBytes: 800 * mib},
	{Id: 4, DiskBytes: 900 * mib, GrowthBytes: 50 * mib},
}

func wantActions(t *testing.T, name string, commands []*internalv1.ControlView, want ...string) {
	t.Helper()
	var got []string
	for _, c := range commands {
		m := c.ProtoReflect()
		got = append(got, string(m.WhichOneof(m.Descriptor().Oneofs().ByName("action")).Name())+" "+c.Name)
	}
	if !slices.Equal(got, want) {
		t.Errorf("%s: got %q, want %q", name, got, want)
	}
}

func TestFastestViewIsPausedBeforeTheDiskFills(t *testing.T) {
	s, c := New(Deps{Self: "n1"}), cluster(0, nil)
	wantActions(t, "enough space", s.forDisk(c, disk{free: 1000 * mib, reserve: 512 * mib, falling: 20 * mib}, usages))
	wantActions(t, "nearly full", s.forDisk(c, disk{free: 800 * mib, reserve: 512 * mib, falling: 20 * mib}, usages), "pause fast")
	wantActions(t, "logs fill the disk", s.forDisk(c, disk{free: 800 * mib, reserve: 512 * mib, falling: 200 * mib}, usages))
}

func TestDiskQuota(t *testing.T) {
	s, now, total := New(Deps{Self: "n1"}), time.Now(), map[uint64]*internalv1.Usage{}
	for _, u := range usages {
		total[u.Id] = u
	}
	paused := &internalv1.ViewPause{Cause: internalv1.ViewPause_CAUSE_DISK_QUOTA, TimeUs: now.Add(-time.Minute).UnixMicro()}
	wantActions(t, "over the quota", s.forQuotas(cluster(900*mib, nil), total, true, now), "pause fast")
	wantActions(t, "just below it", s.forQuotas(cluster(1100*mib, paused), total, true, now))
	wantActions(t, "well below it", s.forQuotas(cluster(1400*mib, paused), total, true, now), "resume slow")
	wantActions(t, "a node is silent", s.forQuotas(cluster(1400*mib, paused), total, false, now))
}

func TestEndOfPause(t *testing.T) {
	s, now := New(Deps{Self: "n1", Coord: leader{}, Views: recomputable{may: true}}), time.Now()
	for name, c := range map[string]struct {
		cause internalv1.ViewPause_Cause
		age   time.Duration
		free  int64
		want  []string
	}{
		"by a user":               {internalv1.ViewPause_CAUSE_STATEMENT, time.Minute, 9000 * mib, nil},
		"after a crash":           {internalv1.ViewPause_CAUSE_CRASH, time.Minute, 9000 * mib, nil},
		"held too long":           {internalv1.ViewPause_CAUSE_STATEMENT, time.Hour, 9000 * mib, []string{"release slow"}},
		"appends need the space":  {internalv1.ViewPause_CAUSE_STATEMENT, time.Minute, 600 * mib, []string{"release slow"}},
		"the disk is still short": {internalv1.ViewPause_CAUSE_DISK_LOW, time.Minute, 1000 * mib, nil},
		"the disk has room":       {internalv1.ViewPause_CAUSE_DISK_LOW, time.Minute, 2000 * mib, []string{"resume slow"}},
		"sizes have not settled":  {internalv1.ViewPause_CAUSE_DISK_LOW, time.Second, 2000 * mib, nil},
	} {
		pause := &internalv1.ViewPause{Cause: c.cause, Node: "n1", TimeUs: now.Add(-c.age).UnixMicro()}
		wantActions(t, name, s.forPauses(cluster(0, pause), disk{free: c.free, reserve: 512 * mib}, now), c.want...)
	}
}

func TestDefaultHoldCostsNoResult(t *testing.T) {
	s, now, roomy := New(Deps{Self: "n1", Coord: leader{}, Views: recomputable{}}), time.Now(), disk{free: 9000 * mib, reserve: 512 * mib}
	c := cluster(0, &internalv1.ViewPause{Cause: internalv1.ViewPause_CAUSE_STATEMENT, Node: "n1", TimeUs: now.Add(-24 * time.Hour).UnixMicro()})
	wantActions(t, "by default", s.forPauses(c, roomy, now))
	c.State.ResourceGroups[0].Limits[resource.OptionHold] = time.Hour.Microseconds()
	wantActions(t, "with an operator's hold", s.forPauses(c, roomy, now), "release slow")
}
