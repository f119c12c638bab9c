// Package timeseries indexes the logs of metrics streams by series, and selects series across the cluster.
//
// Every replica keeps the end of each such log in a series.Head. The primary seals it as a series file, which the others fetch. A query reads all
// committed samples from the primaries: from files, from the head, and from the batches of any range that has neither. Its result never depends on how
// far indexing has come. See record/series/DESIGN.md.
package timeseries

import (
	"cmp"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/peers"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/dataflow/columnscan"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/lifetime"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record/series"
)

// Deps is what a Service needs.
type Deps struct {
	Self    ids.NodeID
	Applied *catalogcache.Applied
	Scope   *lifetime.Scope
	Logs    *partition.Host
	Peers   *peers.Pool
	Queries *reading.Memory
	Log     *slog.Logger
	// Valid is notified of offsets, from up to to, whose records are no dead letters. It must not block.
	Valid func(p ids.PartitionID, stream ids.StreamID, from, to ids.Offset)
	// Built is notified of each new file, on the scheduler's goroutine.
	Built func(p ids.PartitionID, stream ids.StreamID, from, to ids.Offset)

	MemoryBytes  int64             // for heads and the cache of indexes
	ColumnFile   columnscan.Limits // series files scale with its rows, which tests lower
	MaxStaleness time.Duration     // for which a node that has lost its leader still answers
	Timeout      time.Duration     // for which a query waits for a primary
}

// Service has the heads of this node's replicas.
type Service struct {
	internalv1.UnimplementedSeriesServer
	Deps
	cache     *series.Cache
	scans     *semaphore.Weighted
	headBytes atomic.Int64
	bytesRead atomic.Int64
	streams   catalog.Subset[*internalv1.StreamDef] // of samples

	mu   sync.Mutex
	logs map[logID]*logIndex
}

type logID struct {
	p      ids.PartitionID
	stream ids.StreamID
}

// The cache has one part in cacheShare of the memory, and each of maxScans temporary heads one part in scanShare.
const cacheShare, scanShare, maxScans = 16, 32, 2

// New returns a service that indexes only what queries read, until a scheduler runs it.
func New(d Deps) *Service {
	return &Service{Deps: d, cache: series.NewCache(int(d.MemoryBytes / cacheShare)), scans: semaphore.NewWeighted(maxScans), logs: map[logID]*logIndex{}}
}

// Register adds the service for other nodes.
func (s *Service) Register(to grpc.ServiceRegistrar) { internalv1.RegisterSeriesServer(to, s) }

// Memory estimates the bytes of the heads and the cache.
func (s *Service) Memory() int64 { return s.headBytes.Load() + int64(s.cache.Bytes()) }

// BytesRead returns how much queries have read of this node's series files and unindexed batches.
func (s *Service) BytesRead() int64 { return s.bytesRead.Load() }

// headLimit bounds the bytes of all heads.
func (s *Service) headLimit() int64 {
	return s.MemoryBytes - s.MemoryBytes/cacheShare - maxScans*s.MemoryBytes/scanShare
}

// index returns the index of a log and a handle for its files, or nil if the log can have no files now.
func (s *Service) index(id logID) (*logIndex, *partition.ColumnFiles) {
	files := s.Logs.Files().ColumnFiles(id.p, id.stream)
	if files == nil {
		return nil, nil
	}
	s.mu.Lock()
	old := s.logs[id]
	x := old
	if x == nil || !files.SameLog(x.files) {
		x = &logIndex{Service: s, logID: id, files: files}
		s.logs[id] = x
	}
	s.mu.Unlock()
	if old != nil && old != x {
		old.close()
	}
	return x, files
}

// indexes returns all indexes, in an order that does not vary.
func (s *Service) indexes() []*logIndex {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.SortedFunc(maps.Values(s.logs), func(a, b *logIndex) int { return cmp.Or(cmp.Compare(a.stream, b.stream), cmp.Compare(a.p, b.p)) })
}

// forget frees the index of a log that this node no longer has.
func (s *Service) forget(x *logIndex) {
	s.mu.Lock()
	if s.logs[x.logID] == x {
		delete(s.logs, x.logID)
	}
	s.mu.Unlock()
	x.close()
}
