package derived

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/dataflow/columnscan"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/offsets"
	"github.com/millrace/millrace/partition"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

const (
	// announceTimeout bounds one call. What it has not delivered is sent again in the next pass.
	announceTimeout = time.Second
	// maxAnnounced bounds the ranges in one call.
	maxAnnounced = 4096
	// A node that needs space says so every askEvery, and its primaries remember that for askedFor.
	askEvery, askedFor = 10 * time.Second, time.Minute
)

// fetch passes or fetches the first file in a range of a follower's log, and returns its end.
func (t *turn) fetch(ctx context.Context, want offsets.Range) (done ids.Offset, isNew bool, err error) {
	next, err := t.fileAfter(ctx, want.From)
	if err != nil || next.damaged || next.usable && next.From <= want.From {
		return next.End, false, err
	}
	if next.usable {
		want.To = min(want.To, next.From)
	}
	if !t.files.HasRoom() || t.peers.unreachable[t.source] {
		return 0, false, nil
	}
	f, err := t.files.Fetch(ctx, t.source, want.From, want.To)
	if errors.Is(err, partition.ErrFetchFailed) { // the node's other logs need not wait for their own timeouts
		t.peers.markUnreachable(t.source)
	}
	if f == nil {
		return want.To, false, err
	}
	// A primary whose records differ is being erased or salvaged. It announces the file that it builds afterwards.
	if err = t.files.Replace(ctx, f); errors.Is(err, partition.ErrOtherRecords) {
		err = nil
	}
	if f.From > 0 && f.From < want.From { // it may have replaced a former primary's file that began earlier
		t.Demand.Scanned(t.p, t.stream, f.From-1, f.From)
	}
	return f.End, true, err
}

// peerNews is what the sealers of a cluster tell each other.
type peerNews struct {
	// Only the scheduler's goroutine uses these.
	unsent      map[ids.NodeID]map[logID]offsets.Range // the files that each follower has yet to learn of
	unreachable map[ids.NodeID]bool                    // during this pass
	askedAt     time.Time

	mu    sync.Mutex
	short map[ids.NodeID]time.Time // when each node last needed space
}

func (n *peerNews) markUnreachable(node ids.NodeID) {
	if n.unreachable == nil {
		n.unreachable = map[ids.NodeID]bool{}
	}
	n.unreachable[node] = true
}

// built notes a new file for the other replicas.
func (n *peerNews) built(part *internalv1.PartitionConfig, self ids.NodeID, log logID, file columnscan.Range) {
	for _, id := range part.Replicas {
		node, r := ids.NodeID(id), offsets.Range{From: file.From, To: file.End}
		if node == self {
			continue
		}
		if earlier, ok := n.unsent[node][log]; ok {
			r = offsets.Range{From: min(r.From, earlier.From), To: max(r.To, earlier.To)}
		}
		n.pendingFor(node)[log] = r
	}
}

func (n *peerNews) pendingFor(node ids.NodeID) map[logID]offsets.Range {
	if n.unsent[node] == nil {
		if n.unsent == nil {
			n.unsent = map[ids.NodeID]map[logID]offsets.Range{}
		}
		n.unsent[node] = map[logID]offsets.Range{}
	}
	return n.unsent[node]
}

// needSpace reports whether one of some nodes has recently asked for its replicas to be sealed.
func (n *peerNews) needSpace(nodes []string, now time.Time) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	maps.DeleteFunc(n.short, func(_ ids.NodeID, at time.Time) bool { return now.Sub(at) > askedFor })
	return slices.ContainsFunc(nodes, func(id string) bool { return !n.short[ids.NodeID(id)].IsZero() })
}

// announce tells the followers of new files, and the primaries that this node needs space.
func (r *round) announce(ctx context.Context) {
	news := &r.peers
	clear(news.unreachable)
	if r.tight && r.now.Sub(news.askedAt) >= askEvery {
		news.askedAt = r.now
		for _, st := range r.logs {
			if st.source != r.Self {
				news.pendingFor(st.source)
			}
		}
	}
	for _, node := range slices.Sorted(maps.Keys(news.unsent)) {
		if err := r.announceTo(ctx, node); err != nil {
			r.Log.Debug("could not announce column files; retrying", "node", node, "error", err)
		}
	}
}

func (r *round) announceTo(ctx context.Context, node ids.NodeID) error {
	unsent, req := r.peers.unsent[node], &internalv1.AnnounceRequest{From: string(r.Self), NeedsSpace: r.tight}
	for log, files := range unsent {
		switch {
		case r.catalog.Streams[log.stream] == nil || !r.hasReplica(log.p, node):
			delete(unsent, log)
		case len(req.Ranges) < maxAnnounced && slices.Contains(r.catalog.State.Partitions[log.p].InSync, string(node)):
			req.Ranges = append(req.Ranges, &internalv1.SealedRange{Partition: uint32(log.p), Stream: uint64(log.stream), From: uint64(files.From), To: uint64(files.To)})
		}
	}
	defer func() {
		if len(unsent) == 0 {
			delete(r.peers.unsent, node)
		}
	}()
	if len(req.Ranges) == 0 && r.peers.askedAt != r.now {
		return nil
	}
	conn, err := r.Peers.Conn(node)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, announceTimeout)
	defer cancel()
	if _, err := internalv1.NewSealingClient(conn).Announce(ctx, req); err != nil {
		return fault.FromGRPC(err)
	}
	for _, sent := range req.Ranges {
		delete(unsent, logID{ids.PartitionID(sent.Partition), ids.StreamID(sent.Stream)})
	}
	return nil
}

// announcements receives what other nodes announce.
type announcements struct {
	internalv1.UnimplementedSealingServer
	news   *peerNews
	demand *Demand
}

// Announce implements internalv1.SealingServer.
func (a *announcements) Announce(_ context.Context, req *internalv1.AnnounceRequest) (*internalv1.AnnounceResponse, error) {
	for _, r := range req.Ranges {
		a.demand.Scanned(ids.PartitionID(r.Partition), ids.StreamID(r.Stream), ids.Offset(r.From), ids.Offset(r.To))
	}
	a.news.mu.Lock()
	defer a.news.mu.Unlock()
	if req.NeedsSpace {
		if a.news.short == nil {
			a.news.short = map[ids.NodeID]time.Time{}
		}
		a.news.short[ids.NodeID(req.From)] = time.Now()
	}
	return &internalv1.AnnounceResponse{}, nil
}
