package backup

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// series is what a continuous backup carries from one round to the next. Its methods accept a nil receiver, which stands for a single backup,
// unless they are called only for a continuous one.
type series struct {
	interval   time.Duration
	previous   *internalv1.BackupManifest // nil: the next round reads all state and counts all rows
	timeline   string                     // of previous
	checkpoint []byte                     // describes the state in previous; nil: the next round reads all state
	listing    bool                       // the next attempt lists the archive, to find the files of one that failed
	samePlace  []bool                     // by partition: the epoch is the same as in previous
	replay     int64                      // bytes of log since the state of all views was read
	erasure    uint64                     // the ID of the last erasure that was recorded
}

var stateNames = map[millracev1.BackupState]string{
	millracev1.BackupState_BACKUP_STATE_ALL:       "all",
	millracev1.BackupState_BACKUP_STATE_REFRESHED: "some",
	millracev1.BackupState_BACKUP_STATE_UNCHANGED: "none",
}

// minReplay is the size of the logs, in bytes, up to which a restored cluster replays them quickly enough. Beyond it, the state is read again once
// the logs since then are twice as large as the state. That bounds the time to serve after a failover, and adds at most half to the bytes written.
const minReplay = 64 << 20

func (s *series) restart() { s.previous, s.checkpoint = nil, nil }

// skipsListing reports whether the next attempt relies on the previous manifest instead of listing the archive.
func (s *series) skipsListing() bool { return s != nil && s.previous != nil && !s.listing }

// failed notes the result of an attempt.
func (s *series) failed(err error) {
	if s == nil || err == nil {
		return
	}
	if s.listing = true; errors.Is(err, errFilesChanged) {
		s.restart()
	}
}

// begin fills in the manifest's fields for a continuous backup. It restarts the series if the cluster does not continue the previous backup.
func (s *series) begin(m *internalv1.BackupManifest, cut *millracev1.BeginBackupResponse, timeline string) error {
	if s == nil {
		return nil
	}
	m.IntervalUs, m.RefreshedViews = s.interval.Microseconds(), cut.RefreshedViews
	if s.previous == nil {
		return nil
	}
	before, now := &internalv1.ClusterState{}, &internalv1.ClusterState{}
	if err := errors.Join(proto.Unmarshal(s.previous.Catalog, before), proto.Unmarshal(cut.Catalog, now)); err != nil {
		return fault.Wrap(fault.Corrupted, err, "the cluster's catalog")
	}
	if timeline != s.timeline || !s.continuedBy(cut) {
		s.restart()
		return fault.New(fault.Unavailable, "the cluster's logs do not continue those of the previous backup, so the next backup reuses none of its state")
	}
	s.samePlace = make([]bool, len(cut.Partitions))
	for i := range min(len(s.samePlace), len(before.Partitions), len(now.Partitions)) {
		s.samePlace[i] = before.Partitions[i].Epoch == now.Partitions[i].Epoch
	}
	m.CountedBackup = cmp.Or(s.previous.CountedBackup, s.previous.Id)
	return nil
}

// continuedBy reports whether the logs of the previous backup are a prefix of the cluster's, as far as that can be seen without a listing.
func (s *series) continuedBy(cut *millracev1.BeginBackupResponse) bool {
	if len(s.previous.Partitions) != len(cut.Partitions) {
		return false
	}
	for i, p := range s.previous.Partitions {
		c := cut.Partitions[i]
		if c.End < p.End {
			return false
		}
		last := len(p.Log) - 1
		if s.skipsListing() && last >= 0 && p.Log[last].Last >= c.First && !slices.Contains(c.Agreed, uint32(last)) {
			return false
		}
	}
	return true
}

// transactions returns the previous backup's files of a partition's ended transactions, and the entry from which to read more. A primary that has
// changed or restarted may have records that its predecessor had removed, so all of its transactions are read.
func (s *series) transactions(now *internalv1.BackupPartition, cut *millracev1.BeginBackupResponse) (known []*internalv1.BackupFile, from uint64) {
	if cut.State == millracev1.BackupState_BACKUP_STATE_ALL || !s.samePlace[now.Partition] {
		return nil, 0
	}
	previous := s.previous.Partitions[now.Partition]
	if !proto.Equal(lastTerm(previous), lastTerm(now)) {
		return nil, 0
	}
	return previous.Transactions, previous.End + 1
}

func lastTerm(p *internalv1.BackupPartition) *internalv1.LogTerm {
	if len(p.Log) == 0 {
		return nil
	}
	return p.Log[len(p.Log)-1].LastTerm
}

// advance records a complete round, which has read logBytes of the logs.
func (s *series) advance(m *internalv1.BackupManifest, cut *millracev1.BeginBackupResponse, timeline string, logBytes int64) {
	s.previous, s.timeline, s.checkpoint, s.listing = m, timeline, cut.Checkpoint, false
	if s.replay += logBytes; cut.State == millracev1.BackupState_BACKUP_STATE_ALL {
		s.replay = 0
	}
	stateBytes := int64(0)
	for _, p := range m.Partitions {
		for _, f := range p.State {
			stateBytes += f.Size
		}
	}
	if s.replay > max(minReplay, 2*stateBytes) {
		s.checkpoint = nil
	}
}
