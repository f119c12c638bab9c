package archive

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/backup"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage/objstore"
)

const (
	// orphanGraces is how much longer an abandoned upload stays, at least; see undisputed.
	orphanGraces = 60
	// idleGraces is how often the archive is listed while no log loses records. Requests cost money, and only a pruned backup can free a segment then.
	idleGraces = 10
	// maxCandidates bounds the files that wait for their deletion. The others are found by later passes.
	maxCandidates = 100_000
	// The collector rests restFactor times as long as a pass took, up to maxRest, so that a large archive is listed less often.
	restFactor  = 50
	maxRest     = time.Hour
	passTimeout = time.Hour
	trimTimeout = 10 * time.Second
	// A pass gives up on a partition after this many failed deletions, or after fewer that look like an outage.
	maxRefusals = 1000
	maxOutages  = 4
)

// Logs is what the collector asks of this node's partitions; see hostLogs.
type Logs interface {
	SegmentUse(p ids.PartitionID, name string) (replica.SegmentUse, error)
	Trimmed(ctx context.Context, p ids.PartitionID) error
	OldestBackup() (began time.Time, ok bool)
}

// hostLogs implements Logs.
type hostLogs struct{ *partition.Host }

func (l hostLogs) SegmentUse(p ids.PartitionID, name string) (replica.SegmentUse, error) {
	return l.Tiering().SegmentUse(p, name)
}

func (l hostLogs) OldestBackup() (began time.Time, ok bool) { return l.Backups().OldestBackup() }

// Run deletes unneeded segments of the partitions whose primary is here, until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	c := &collector{logs: hostLogs{s.Logs}, grace: s.Grace}
	var seen [2]string // the logs before the last two passes; one pass may have met a partition that could not decide
	var last time.Time
	for rest, failed := s.Grace/4, false; retry.Pause(ctx, rest) == nil; {
		st := s.Applied.State()
		if st.GetArchive() == nil || st.Archive.ReadOnly {
			continue
		}
		began, logs := time.Now(), s.logStarts(st)
		if seen == [2]string{logs, logs} && !failed && len(c.unneeded) == 0 && began.Sub(last) < idleGraces*s.Grace {
			continue
		}
		seen, last = [2]string{seen[1], logs}, began
		store, err := s.Location.current()
		if err == nil {
			within, cancel := context.WithTimeout(ctx, passTimeout)
			overview, _ := s.Coord.Overview(within) // without it, abandoned uploads stay
			c.keepOrphans = !undisputed(overview)
			err = s.Location.explain(store, c.pass(within, store, st.ClusterId, s.primaries(st), began))
			cancel()
		}
		if rest = s.Grace / 4; err == nil {
			rest = max(rest, min(restFactor*c.listing, maxRest))
		} else if !failed && ctx.Err() == nil {
			s.Log.Warn("cannot delete unneeded segments from the archive; the attempt is repeated", "error", err)
		}
		failed = err != nil
		s.undeleted.Store(c.problem)
	}
	return nil
}

// undisputed reports whether every member has told the leader that it has no held replica. After a disk has lost acknowledged writes, a segment that
// the primary takes for an abandoned upload may be named by such a replica, which an operator can still choose.
func undisputed(o *internalv1.ClusterOverview) bool {
	return o != nil && !slices.ContainsFunc(o.Members, func(m *internalv1.MemberStatus) bool {
		switch m.State {
		case internalv1.MemberState_MEMBER_STATE_SUSPECT, internalv1.MemberState_MEMBER_STATE_DEAD:
			return true
		case internalv1.MemberState_MEMBER_STATE_REMOVED:
			return false
		}
		return len(m.Report.GetHeld()) > 0 || m.Report == nil && m.State != internalv1.MemberState_MEMBER_STATE_DRAINED
	})
}

// DeletionError returns why the collector's last pass left unneeded segments in the archive, or "".
func (s *Service) DeletionError() string {
	text, _ := s.undeleted.Load().(string)
	return text
}

// logStarts returns a text that changes whenever a partition whose primary is here gets a new epoch, or removes records that may be archived.
func (s *Service) logStarts(st *internalv1.ClusterState) string {
	archivable := map[ids.StreamID]bool{}
	for _, def := range st.Streams {
		archivable[ids.StreamID(def.Stream.Id)] = catalog.Archivable(def)
	}
	var text []byte
	for _, p := range s.primaries(st) {
		text = fmt.Appendf(text, "%d/%d:", p, st.Partitions[p].Epoch)
		for _, x := range s.Logs.Streams(p) {
			if archivable[x.Stream] {
				text = fmt.Appendf(text, " %d@%d", x.Stream, x.Start)
			}
		}
	}
	return string(fmt.Append(text, len(st.Streams), st.NextObjectId))
}

// collector finds and deletes unneeded files. A file is deleted when it was unneeded in two passes that are a grace period apart.
type collector struct {
	logs     Logs
	grace    time.Duration
	unneeded map[string]time.Time // since when, as of the last pass
	listing  time.Duration        // the work of the last pass, estimated from the number of files
	problem  string               // of the last pass, if it needs an operator

	keepOrphans bool
}

// listCost is the estimated time to list and classify one file.
const listCost = 200 * time.Microsecond

// pass is one run of the collector.
type pass struct {
	*collector
	store   objstore.Store
	cluster string
	now     time.Time
	backup  time.Time // when the oldest running backup began; zero: none runs
	next    map[string]time.Time
	foreign *backup.SegmentSet // what backups and restored clusters name; read when it is first needed

	undeleted int
	refusal   error // of one of those deletions
}

func (c *collector) pass(ctx context.Context, store objstore.Store, cluster string, partitions []ids.PartitionID, now time.Time) error {
	// Running backups are noted before the manifests are read, so a backup that ends in between is seen in one of the two.
	began, _ := c.logs.OldestBackup()
	r := &pass{collector: c, store: store, cluster: cluster, now: now, backup: began, next: map[string]time.Time{}}
	c.listing = 0
	var first error
	for _, p := range partitions {
		first = cmp.Or(first, r.deleteUnneeded(ctx, p), r.shrinkPin(ctx, p))
	}
	c.unneeded, c.problem = r.next, ""
	if r.refusal != nil {
		c.problem = fmt.Sprintf("deleting %d unneeded segment(s) failed: %v", r.undeleted, r.refusal)
	} else if first != nil && slices.Contains([]fault.Kind{fault.Invalid, fault.Corrupted, fault.Unsupported}, fault.KindOf(first)) {
		c.problem = fmt.Sprintf("unneeded segments cannot be deleted: %v", first)
	}
	return cmp.Or(r.refusal, first)
}

// use classifies a file. Deleting an unfinished write can only fail that upload.
func (r *pass) use(p ids.PartitionID, name string) (replica.SegmentUse, error) {
	if objstore.IsTemporary(name) {
		return replica.SegmentExpired, nil
	}
	return r.logs.SegmentUse(p, name)
}

// due records that a file is unneeded, and reports whether it has been so for long enough.
func (r *pass) due(name string, use replica.SegmentUse) bool {
	since, known := r.unneeded[name]
	if !known {
		since = r.now
	}
	if len(r.next) < maxCandidates {
		r.next[name] = since
	}
	grace := r.grace
	if use == replica.SegmentOrphaned {
		if r.keepOrphans {
			return false
		}
		grace *= orphanGraces
	}
	// A backup's snapshot can lag behind the replica's memory, so one that began just after the file became unneeded may still name it.
	return known && r.now.Sub(since) >= grace && (r.backup.IsZero() || r.backup.After(since.Add(r.grace/2)))
}

func (r *pass) deleteUnneeded(ctx context.Context, p ids.PartitionID) error {
	var due []string
	remaining := map[string]int{} // files by directory
	err := r.store.List(ctx, logformat.PartitionDirectory(r.cluster, p), func(e objstore.Entry) error {
		r.listing += listCost
		remaining[path.Dir(e.Name)]++
		use, err := r.use(p, e.Name)
		if err != nil || use == replica.SegmentNeeded {
			return err
		}
		if r.foreign == nil {
			if r.foreign, err = backup.NamedSegments(ctx, r.store, r.cluster); err != nil {
				return err
			}
		}
		if !r.foreign.Has(e.Name) && r.due(e.Name, use) && len(due) < maxCandidates {
			due = append(due, e.Name)
		}
		return nil
	})
	if err != nil || len(due) == 0 {
		return err
	}
	if err := r.confirm(ctx, p); err != nil {
		return err
	}
	// In a fixed order, the same undeletable files could end every pass.
	rand.Shuffle(len(due), func(i, j int) { due[i], due[j] = due[j], due[i] })
	failures := 0
	for _, name := range due {
		if err := r.store.Delete(ctx, name); err != nil {
			if r.undeleted++; r.refusal == nil || err.Error() < r.refusal.Error() { // keeps the problem's text stable
				r.refusal = err
			}
			if failures++; failures >= maxRefusals || failures >= maxOutages && fault.KindOf(err) != fault.Invalid {
				return err
			}
			continue
		}
		delete(r.next, name)
		if remaining[path.Dir(name)]--; remaining[path.Dir(name)] == 0 {
			_ = r.store.Delete(ctx, path.Dir(name)) // fails if an upload has just used the directory
		}
	}
	return nil
}

// confirm waits until no replica that could become the primary still has the expired records.
func (r *pass) confirm(ctx context.Context, p ids.PartitionID) error {
	ctx, cancel := context.WithTimeout(ctx, trimTimeout)
	defer cancel()
	return r.logs.Trimmed(ctx, p)
}

// shrinkPin releases the segments that a restored cluster has inherited and no longer names.
func (r *pass) shrinkPin(ctx context.Context, p ids.PartitionID) error {
	pinned, err := backup.ReadPin(ctx, r.store, r.cluster, uint32(p))
	if err != nil {
		return err
	}
	var kept []string
	for _, name := range pinned {
		r.listing += listCost
		use, err := r.use(p, name)
		if err != nil {
			return err
		}
		if use != replica.SegmentExpired || !r.due(name, use) {
			kept = append(kept, name)
		}
	}
	if len(kept) == len(pinned) {
		return nil
	}
	if err := r.confirm(ctx, p); err != nil {
		return err
	}
	return backup.WritePin(ctx, r.store, r.cluster, uint32(p), kept)
}
