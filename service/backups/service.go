package backups

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/peers"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/lifetime"
	"github.com/millrace/millrace/partition"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/storage"
	"github.com/millrace/millrace/views"
)

// Coordinator is what a backup needs of package coordinator.
type Coordinator interface {
	// LastTick returns the newest tick that this node has received, and when it arrived.
	LastTick() (ids.Tick, time.Time)
	// LatestState returns a state with all commands that were committed before the call, including reservations.
	LatestState(context.Context) (*internalv1.ClusterState, error)
}

// Transactions pauses the coordinators of Kafka transactions on this node. resume fails if they had to continue earlier.
type Transactions interface {
	PauseTransactions(context.Context) (resume func() error, err error)
}

// Auditor records an administrative action of the client of ctx.
type Auditor interface {
	Succeeded(ctx context.Context, action, object string)
}

// Deps is what the Service needs.
type Deps struct {
	Self    ids.NodeID
	Applied *catalogcache.Applied
	Scope   *lifetime.Scope
	Log     *slog.Logger
	Audit   Auditor

	Peers    *peers.Pool
	Coord    Coordinator
	Kafka    Transactions
	Logs     *partition.Host
	Views    *views.Runtime
	Gateway  *reading.Gateway
	LogStore *storage.Store
}

// Service coordinates backups, and holds this node's part of each running backup. It does not check privileges.
type Service struct {
	Deps

	mu    sync.Mutex
	begun map[string]*backup // the backups that this node coordinates, by ID

	historyMu sync.Mutex // serializes access to the stored history

	heldMu sync.Mutex
	held   map[string]*heldBackup // this node's parts, by ID; at most maxHeldBackups
}

// New returns a Service without running backups.
func New(d Deps) *Service {
	return &Service{Deps: d, begun: map[string]*backup{}, held: map[string]*heldBackup{}}
}

// Begin implements millracev1.BackupServer.
func (s *Service) Begin(ctx context.Context, req *millracev1.BeginBackupRequest, send func(*millracev1.BeginBackupResponse) error) error {
	ctx, cancel := s.Scope.WhileServing(ctx)
	defer cancel()
	began := time.Now()
	b, err := s.begin(ctx, req)
	if err != nil {
		return err
	}
	defer b.end()
	if b.state.Archive != nil && !req.Segments {
		return fault.New(fault.Unsupported, "this cluster uses tiered storage, which an older millrace backup would omit; upgrade the command")
	}
	s.mu.Lock()
	s.begun[b.id] = b
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		delete(s.begun, b.id)
		s.mu.Unlock()
	}()
	resp, err := b.describe()
	if err != nil {
		return err
	}
	level := slog.LevelInfo
	if b.series.state != millracev1.BackupState_BACKUP_STATE_ALL { // these recur every few seconds
		level = slog.LevelDebug
	}
	s.Log.Log(ctx, level, "a backup has begun", "backup", b.id, "tick", b.tick, "nodes", len(b.parts))
	s.Audit.Succeeded(ctx, "BACKUP", "")
	started := &internalv1.BackupRecord{Id: b.id, StartedUs: began.UnixMicro(), Tick: uint64(b.tick), Role: clientText(access.From(ctx).Name)}
	if err := s.record(started); err != nil { // a full disk must not prevent a backup
		s.Log.Warn("could not add a backup to the history", "backup", b.id, "err", err)
	}
	defer s.Log.Log(ctx, level, "a backup has ended", "backup", b.id)
	if err := send(resp); err != nil {
		return err
	}
	lost := make(chan struct{}, len(b.parts))
	for _, p := range b.parts {
		if p.hold != nil {
			go func() { // ends with ctx
				_, _ = p.hold.Recv()
				lost <- struct{}{}
			}()
		}
	}
	select {
	case <-lost:
		if ctx.Err() == nil {
			return lostBackup()
		}
	case <-ctx.Done():
	}
	if s.Scope.Serving().Err() != nil {
		return reading.Stopping()
	}
	return ctx.Err()
}

func (s *Service) find(id string) (*backup, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if b := s.begun[id]; b != nil {
		return b, nil
	}
	return nil, lostBackup()
}

// Read implements millracev1.BackupServer.
func (s *Service) Read(ctx context.Context, req *millracev1.ReadBackupRequest, send func(*millracev1.ReadBackupResponse) error) error {
	b, err := s.find(req.Id)
	if err != nil {
		return err
	}
	place := b.places[req.Partition]
	if place == nil {
		return fault.New(fault.Invalid, "partition %d does not exist; the cluster has partitions 0 to %d", req.Partition, len(b.places)-1)
	}
	ctx, cancel := s.Scope.WhileServing(ctx)
	defer cancel()
	inner := &internalv1.ArchiveReadRequest{Id: req.Id, Partition: req.Partition, Part: uint32(req.Part), From: req.From, Views: b.views, Segment: req.Segment, FileBytes: req.FileBytes}
	pass := func(r *internalv1.ArchiveReadResponse) error {
		out := &millracev1.ReadBackupResponse{Data: r.Data, Continues: r.Continues}
		if r.LastTerm != nil {
			out.Last = &millracev1.BackupPosition{Lsn: r.Last, Epoch: r.LastTerm.Epoch, Boot: r.LastTerm.Boot}
		}
		return send(out)
	}
	if place.here != nil {
		return place.here.read(ctx, inner, pass)
	}
	answers, err := place.reads.Read(ctx, inner)
	if err != nil {
		return fault.FromGRPC(err)
	}
	for {
		r, err := answers.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fault.FromGRPC(err)
		}
		if err := pass(r); err != nil {
			return err
		}
	}
}

// lastBackupKey is the key under which the coordinating node stores the end of its last backup, as microseconds since 1970 in 8 bytes.
const lastBackupKey = "last backup"

// Finish implements millracev1.BackupServer.
func (s *Service) Finish(_ context.Context, req *millracev1.FinishBackupRequest) (*millracev1.FinishBackupResponse, error) {
	if _, err := s.find(req.Id); err != nil {
		return nil, err
	}
	now := time.Now().UnixMicro()
	b := s.LogStore.NewBatch()
	defer b.Close()
	b.Set(storage.MetaKey(lastBackupKey), binary.BigEndian.AppendUint64(nil, uint64(now)))
	if err := s.LogStore.Commit(b, true); err != nil {
		return nil, err
	}
	return &millracev1.FinishBackupResponse{}, s.record(&internalv1.BackupRecord{
		Id: req.Id, FinishedUs: now, Name: clientText(req.Name), Location: clientText(req.Location), Bytes: req.Bytes, WrittenBytes: req.WrittenBytes,
	})
}

// LastBackup returns the end of the last backup that this node coordinated, in seconds since 1970, or 0 if there was none.
func (s *Service) LastBackup() float64 {
	v, closer, err := s.LogStore.Get(storage.MetaKey(lastBackupKey))
	if err != nil {
		return 0
	}
	defer closer.Close()
	if len(v) != 8 {
		return 0
	}
	return float64(binary.BigEndian.Uint64(v)) / 1e6
}
