package archive

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/millrace/millrace/cluster/backup"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage/objstore"
)

// fakeLogs considers every file needed that is not in uses.
type fakeLogs struct {
	uses    map[string]replica.SegmentUse
	backup  time.Time
	trimmed error
}

func (f *fakeLogs) SegmentUse(_ ids.PartitionID, name string) (replica.SegmentUse, error) {
	return f.uses[name], nil
}

func (f *fakeLogs) Trimmed(context.Context, ids.PartitionID) error { return f.trimmed }

func (f *fakeLogs) OldestBackup() (time.Time, bool) { return f.backup, !f.backup.IsZero() }

func TestCollector(t *testing.T) {
	const dir = "segments/c/0000/1/"
	const needed, expired, orphan, backedUp, pinned, unfinished = dir + "a.segment", dir + "b.segment", dir + "c.segment", dir + "d.segment", dir + "e.segment", dir + ".tmp-1"
	ctx, must := t.Context(), func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	store, err := objstore.Open(t.TempDir())
	must(err)
	all := []string{unfinished, needed, expired, orphan, backedUp, pinned}
	for _, name := range all {
		must(store.Put(ctx, name, nil))
	}
	manifest := &internalv1.BackupManifest{ClusterId: "c", Partitions: []*internalv1.BackupPartition{
		{First: 1, Segments: []*internalv1.BackupFile{{Name: backedUp, Sha256: make([]byte, 32)}}},
	}}
	must(backup.WriteManifest(ctx, store, manifest))
	must(backup.WritePin(ctx, store, "restored", 0, []string{pinned}))
	logs := &fakeLogs{uses: map[string]replica.SegmentUse{
		expired: replica.SegmentExpired, backedUp: replica.SegmentExpired, pinned: replica.SegmentExpired, orphan: replica.SegmentOrphaned,
	}}
	c, now := &collector{logs: logs, grace: time.Minute}, time.Now()
	// passes runs the collector now and again after a while, and checks which files remain.
	passes := func(why string, while time.Duration, fails bool, want ...string) {
		t.Helper()
		_ = c.pass(ctx, store, "c", []ids.PartitionID{0}, now)
		now = now.Add(while)
		err := c.pass(ctx, store, "c", []ids.PartitionID{0}, now)
		var left []string
		must(store.List(ctx, "segments", func(e objstore.Entry) error { left = append(left, e.Name); return nil }))
		if fails != (err != nil) || !slices.Equal(left, want) {
			t.Fatalf("%s: the archive has %v, want %v; error: %v", why, left, want, err)
		}
	}
	passes("within the grace period", 59*time.Second, false, all...)
	logs.backup = now.Add(-time.Minute)
	passes("during an older backup", 5*time.Minute, false, all...)
	logs.backup, logs.trimmed = now, errors.New("a replica does not respond")
	passes("while a replica may lack the trim", 5*time.Minute, true, all...)
	logs.backup, logs.trimmed = time.Time{}, nil
	for _, name := range []string{"backups/20260101T000000Z-c.backup", "pins/other/0000"} {
		must(store.Put(ctx, name, []byte("damaged")))
		passes("with an unreadable "+name, 5*time.Minute, true, all...)
		must(store.Delete(ctx, name))
	}
	passes("after the grace period", time.Minute, false, needed, orphan, backedUp, pinned)
	member := &internalv1.MemberStatus{State: internalv1.MemberState_MEMBER_STATE_DEAD}
	overview := &internalv1.ClusterOverview{Members: []*internalv1.MemberStatus{member}}
	c.keepOrphans = !undisputed(overview)
	passes("while a node that may name the upload is down", 48*time.Hour, false, needed, orphan, backedUp, pinned)
	member.State = internalv1.MemberState_MEMBER_STATE_REMOVED
	c.keepOrphans = !undisputed(overview)
	passes("after an hour", time.Hour, false, needed, backedUp, pinned)
	must(store.Delete(ctx, "backups/"+manifest.Id+".backup"))
	must(backup.WritePin(ctx, store, "restored", 0, nil))
	passes("when nothing else names them", time.Minute, false, needed)
}
