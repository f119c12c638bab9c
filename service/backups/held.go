package backups

import (
	"context"
	"errors"
	"math"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/internal/slowlock"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/views"
)

// ReasonBackupLost is the reason of an error after which a backup must start over, because one of its nodes has restarted or a primary has
// moved.
const ReasonBackupLost = "BACKUP_LOST"

const (
	// maxHeldBackups bounds a node's concurrent backups, each of which pins disk space.
	maxHeldBackups = 4
	// backupPieceBytes is the approximate size of a response that carries backup data.
	backupPieceBytes = 1 << 20
)

// heldBackup is this node's part of a backup.
type heldBackup struct {
	svc     *Service
	id      string
	release func()       // unpins the logs; nil once it has been called
	resume  func() error // resumes the Kafka transactions; nil unless they are paused

	mu    slowlock.Mutex // held for reading by read, and for writing by the steps, which never overlap
	logs  *partition.Archive
	state *storage.Snapshot
	ended bool
}

func (s *Service) holdBackup(id string) (*heldBackup, error) {
	s.heldMu.Lock()
	defer s.heldMu.Unlock()
	if len(s.held) >= maxHeldBackups {
		return nil, fault.New(fault.Exhausted, "%d backups are already running; wait for one to end", len(s.held)).WithRetryAfter(retry.Soon)
	}
	b := &heldBackup{svc: s, id: id, release: s.Views.Durability().HoldBack()}
	s.held[id] = b
	return b, nil
}

func (s *Service) heldBackup(id string) *heldBackup {
	s.heldMu.Lock()
	defer s.heldMu.Unlock()
	return s.held[id]
}

// end releases the part after its reads have finished.
func (b *heldBackup) end() {
	b.svc.heldMu.Lock()
	delete(b.svc.held, b.id)
	b.svc.heldMu.Unlock()
	b.unpinLogs()
	_ = b.resumeTransactions() // the attempt has failed if they are still paused
	b.mu.Lock()
	defer b.mu.Unlock()
	b.ended = true
	var errs []error
	if b.logs != nil {
		errs = append(errs, b.logs.Close())
	}
	if b.state != nil {
		errs = append(errs, b.state.Close())
	}
	if err := errors.Join(errs...); err != nil {
		b.svc.Log.Debug("cannot release a backup's snapshot", "error", err)
	}
}

func (b *heldBackup) unpinLogs() {
	if b.release != nil {
		b.release()
		b.release = nil
	}
}

func (b *heldBackup) resumeTransactions() error {
	resume := b.resume
	if b.resume = nil; resume == nil {
		return nil
	}
	return resume()
}

// step performs one step of a backup; see internalv1.ArchivesServer.Hold.
func (b *heldBackup) step(ctx context.Context, req *internalv1.HoldRequest) (*internalv1.HoldResponse, error) {
	switch step := req.Step.(type) {
	case *internalv1.HoldRequest_Keep:
		return &internalv1.HoldResponse{}, nil // holdBackup has already pinned the logs
	case *internalv1.HoldRequest_Take:
		return b.take()
	case *internalv1.HoldRequest_Cut:
		return b.cut(ctx, step.Cut)
	case *internalv1.HoldRequest_PauseTransactions:
		err := b.resumeTransactions()
		if step.PauseTransactions {
			b.resume, err = b.svc.Kafka.PauseTransactions(ctx)
		}
		return &internalv1.HoldResponse{}, err
	}
	return nil, fault.New(fault.Unsupported, "this node does not support a backup step that a newer node requested; upgrade this node")
}

// take snapshots the view state and then the logs. That order guarantees that the logs contain the views' positions.
func (b *heldBackup) take() (*internalv1.HoldResponse, error) {
	b.mu.Lock() // a read may arrive before this step
	defer b.mu.Unlock()
	if b.logs != nil {
		return nil, fault.New(fault.Invalid, "the backup's snapshot was already taken")
	}
	var err error
	if b.state, err = b.svc.Views.SnapshotState(); err != nil {
		return nil, err
	}
	logs, err := b.svc.Logs.Backups().NewArchive()
	if err != nil {
		return nil, err
	}
	b.logs = logs
	newest, _ := b.svc.Coord.LastTick() // no local partition is at a later tick
	out := &internalv1.HoldResponse{NewestTick: uint64(newest), StoreFormat: uint32(storage.FormatVersion())}
	for _, p := range logs.Partitions() {
		out.Partitions = append(out.Partitions, uint32(p))
	}
	out.Floors, out.NextObject = b.floors(logs.Partitions())
	return out, nil
}

// floors returns how far back the snapshots of all nodes may need each log. They cannot rise before the first node has cut its logs.
func (b *heldBackup) floors(partitions []ids.PartitionID) (floors []*internalv1.LogFloor, nextObject uint64) {
	nextObject = math.MaxUint64
	for _, p := range partitions {
		lows, next := b.svc.Views.Durability().LowWaters(p)
		nextObject = min(nextObject, uint64(next))
		for stream, low := range lows {
			floors = append(floors, &internalv1.LogFloor{Partition: uint32(p), Stream: uint64(stream), Offset: uint64(low)})
		}
	}
	return floors, nextObject
}

// cut waits until a tick is closed, and cuts the logs after it.
func (b *heldBackup) cut(ctx context.Context, c *internalv1.ArchiveCut) (*internalv1.HoldResponse, error) {
	if b.logs == nil {
		return nil, fault.New(fault.Invalid, "the backup's snapshot has not been taken")
	}
	tick := ids.Tick(c.Tick)
	b.svc.Applied.WantTick() // the next tick closes this one, and Kafka transactions wait until then
	err := b.svc.Applied.Await(ctx, func(*catalogcache.Snapshot) (bool, error) { return b.logs.Closed(tick) })
	if err == nil {
		b.mu.Lock()
		err = b.logs.Cut(tick)
		b.mu.Unlock()
	}
	if err != nil {
		return nil, err
	}
	b.unpinLogs()
	have := map[uint32]*internalv1.ArchiveHave{}
	for _, h := range c.Have {
		have[h.Partition] = h
	}
	out := &internalv1.HoldResponse{}
	for _, p := range b.logs.Partitions() {
		first, last := b.logs.Extent(p)
		log := &internalv1.ArchivedLog{Partition: uint32(p), First: uint64(first), Last: uint64(last), LiveBytes: proto.Uint64(b.logs.LiveBytes(p))}
		log.Streams = archivedStreams(nil, b.logs.Streams(p))
		if h := have[uint32(p)]; h != nil && len(h.Lsns) == len(h.Terms) {
			for i, lsn := range h.Lsns {
				if b.logs.Has(p, logformat.LSN(lsn), ids.Epoch(h.Terms[i].GetEpoch()), h.Terms[i].GetBoot()) {
					log.Agreed = append(log.Agreed, uint32(i))
					first = max(first, logformat.LSN(lsn)+1)
				}
			}
		}
		if log.Bytes, err = b.logs.Bytes(p, first); err != nil {
			return nil, err
		}
		out.Logs = append(out.Logs, log)
	}
	return out, nil
}

func archivedStreams(dst []*internalv1.ArchivedStream, of []replica.StreamExtent) []*internalv1.ArchivedStream {
	for _, s := range of {
		dst = append(dst, &internalv1.ArchivedStream{
			Stream: uint64(s.Stream), Start: uint64(s.Start), End: uint64(s.End), Since: uint64(s.Since), Evicted: s.Evicted, Incomplete: s.Incomplete,
		})
	}
	return dst
}

// read passes one part of a partition's backup to send, in chunks of whole records.
func (b *heldBackup) read(ctx context.Context, req *internalv1.ArchiveReadRequest, send func(*internalv1.ArchiveReadResponse) error) error {
	b.mu.RLock()
	defer b.mu.RUnlock()
	p := ids.PartitionID(req.Partition)
	if b.ended || b.logs == nil || !b.logs.HasPartition(p) {
		return lostBackup()
	}
	w := &recordWriter{ctx: ctx, send: send, runBytes: req.FileBytes, out: &internalv1.ArchiveReadResponse{}}
	add := w.add
	var err error
	switch millracev1.BackupPart(req.Part) {
	case millracev1.BackupPart_BACKUP_PART_LOG:
		err = b.logs.Entries(ctx, p, logformat.LSN(req.From), req.FileBytes > 0, w)
	case millracev1.BackupPart_BACKUP_PART_SEGMENTS:
		err = b.listSegments(p, add)
	case millracev1.BackupPart_BACKUP_PART_SEGMENT:
		err = b.svc.Logs.Tiering().CopySegment(ctx, p, req.Segment, responseWriter(send))
	case millracev1.BackupPart_BACKUP_PART_FACTS:
		err = b.logs.Facts(p, add)
	case millracev1.BackupPart_BACKUP_PART_CURRENT_FACTS:
		err = b.logs.CurrentFacts(p, add)
	case millracev1.BackupPart_BACKUP_PART_TRANSACTIONS:
		err = b.logs.Transactions(p, logformat.LSN(req.From), add)
	case millracev1.BackupPart_BACKUP_PART_STATE:
		for _, v := range req.Views {
			if err = views.StateChunks(b.state, ids.StreamID(v), p, backupPieceBytes, add); err != nil {
				break
			}
		}
	default:
		err = fault.New(fault.Invalid, "unknown backup part %d", req.Part)
	}
	if err != nil {
		return err
	}
	return w.flush()
}

func lostBackup() error {
	return fault.New(fault.Unavailable, "the backup cannot continue, because a node has restarted or a partition has moved; start it again").WithReason(ReasonBackupLost)
}
