package partition

import (
	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/compaction"
	"github.com/millrace/millrace/partition/tiering"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// parts are the components of a Host. A part refers to the host's shared state and to other parts, and reaches the Host only through
// a replica's hosted. DESIGN.md lists what each part owns.
type parts struct {
	outbound  *outbound
	caller    *caller
	tier      *tiering.Tier
	reader    *Reader
	files     *Files
	backups   *Backups
	eraser    *Eraser
	repairer  *Repairer
	retainer  *retainer
	service   *replicationService
	widening  *WideningClient
	compactor *compaction.Compactor
}

// createParts creates the parts in the order of their dependencies. None of them starts a goroutine before Run.
func (h *Host) createParts() {
	cfg, store, log := &h.cfg, h.store, h.log
	replicas, cluster, clock := &h.replicas, &h.cluster, &h.clock
	rebuilt := newRebuiltCache(h.buffers, cfg.RebuiltBytes)
	h.outbound = &outbound{
		node: cfg.Node, replicas: replicas, clock: clock, store: store, rebuilt: rebuilt, peers: h.peers, log: log,
		frameBytes: cfg.FrameBytes, copyLimit: cfg.CopyLimit, byNode: map[ids.NodeID]*link{}, closed: map[ids.NodeID]*link{},
	}
	h.caller = &caller{coordinator: cfg.Coordinator, cluster: cluster, clock: clock, log: log, notify: make(chan struct{}, 1)}
	h.backups = &Backups{
		replicas: replicas, store: store, rebuilt: rebuilt, copyLimit: cfg.CopyLimit,
		node: cfg.Node, boot: h.boot, opt: &h.opt, producerCache: cfg.ProducerCache,
	}

	// The Tier needs the Reader and Files to describe a segment, and both read from the Tier, so the archiver gets them afterwards.
	archiver := &archiver{
		clock: clock, links: cfg.Links, copyLimit: cfg.CopyLimit, pending: &h.counts.pending, rebuilt: rebuilt, backups: h.backups, outbound: h.outbound,
	}
	h.tier = tiering.New(h.life.ctx, cfg.Tiering, driver{replicas, clock}, archiver, store, log)
	h.reader = &Reader{replicas: replicas, store: store, tier: h.tier, rebuilt: rebuilt, stopCtx: h.life.ctx}
	h.files = &Files{
		replicas: replicas, store: store, writes: &h.writes, tier: h.tier, rebuilt: rebuilt, cluster: cluster, peers: h.peers,
		links: cfg.Links, maxBatchBytes: cfg.MaxBatchBytes,
	}
	archiver.reader, archiver.files = h.reader, h.files

	h.eraser = &Eraser{replicas: replicas, store: store, tier: h.tier, reader: h.reader, files: h.files, links: cfg.Links, commitTimeout: cfg.CommitTimeout}
	h.repairer = &Repairer{
		node: cfg.Node, replicas: replicas, cluster: cluster, life: &h.life, clock: clock, store: store, writes: &h.writes, peers: h.peers,
		links: cfg.Links, registry: cfg.Damage, log: log, tier: h.tier, rebuilt: rebuilt, reader: h.reader, files: h.files, eraser: h.eraser,
		verifying: semaphore.NewWeighted(maxVerifications), repairing: semaphore.NewWeighted(maxRepairs),
	}
	h.retainer = &retainer{
		replicas: replicas, clock: clock, store: store, links: cfg.Links, log: log, interval: cfg.RetentionInterval, producerRetention: cfg.ProducerRetention,
		tier: h.tier, reader: h.reader, files: h.files, repairer: h.repairer, backups: h.backups, rebuilt: rebuilt, buffers: h.buffers,
		trims: trimQueue{notify: make(chan struct{}, 1)},
	}
	h.service = &replicationService{
		node: cfg.Node, replicas: replicas, cluster: cluster, life: &h.life, clock: clock, store: store, writer: h.writer, buffers: h.buffers,
		links: cfg.Links, log: log, ackTimeout: cfg.AckTimeout, files: h.files, repairer: h.repairer, providing: semaphore.NewWeighted(maxRepairs),
	}

	// The Compactor requests moved records through the WideningClient, and also serves them, so the local service gets it afterwards.
	h.widening = &WideningClient{node: cfg.Node, cluster: cluster, peers: h.peers, local: &wideningService{replicas: replicas}}
	writer := &compactionWriter{
		flight: h.flight, appendWait: cfg.AppendWait, pending: &h.counts.pending, clock: clock, links: cfg.Links, files: h.files, retainer: h.retainer,
	}
	limits := compaction.Config{Interval: cfg.RetentionInterval, MinBytes: cfg.CompactBytes, MemoryBytes: cfg.CompactMemory, Delay: cfg.CompactDelay}
	h.compactor = compaction.New(limits, driver{replicas, clock}, compactionReader{h.reader, cfg.Links}, writer, compactionCluster{cluster, h.widening}, store, log)
	h.widening.local.compactor = h.compactor
}

// Register adds the services that other nodes call to a server.
func (h *Host) Register(s grpc.ServiceRegistrar) {
	internalv1.RegisterReplicationServer(s, h.service)
	internalv1.RegisterWideningServer(s, h.widening.local)
}

// Reader returns the part that reads and searches the logs.
func (h *Host) Reader() *Reader { return h.reader }

// Files returns the part that stores column files and summaries.
func (h *Host) Files() *Files { return h.files }

// Tiering returns the node's tiered storage.
func (h *Host) Tiering() *tiering.Tier { return h.tier }

// Backups returns the part from which backups read the logs.
func (h *Host) Backups() *Backups { return h.backups }

// Eraser returns the part that removes erased records.
func (h *Host) Eraser() *Eraser { return h.eraser }

// Repairer returns the part that verifies and repairs the replicas.
func (h *Host) Repairer() *Repairer { return h.repairer }

// Widening returns the part that checks the progress of a table's widening.
func (h *Host) Widening() *WideningClient { return h.widening }
