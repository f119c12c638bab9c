package partition

import (
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Configure takes each published state, in Raft order: it makes and removes replicas, promotes and demotes them, and
// drops the logs of dropped streams. st must not change afterwards.
func (h *Host) Configure(st *internalv1.ClusterState) {
	h.cluster.mu.Lock()
	defer h.cluster.mu.Unlock()
	last := h.cluster.state
	h.cluster.state = st
	newCatalog := last == nil || !slices.Equal(last.Streams, st.Streams) || last.NextObjectId != st.NextObjectId || last.Replicas != st.Replicas ||
		last.Archive != st.Archive || !slices.Equal(last.Views, st.Views) || !slices.Equal(last.TableLocks, st.TableLocks) ||
		last.Version != st.Version || !catalog.SameErasures(last, st) || !replica.SameReservations(last, st)
	if newCatalog {
		h.cluster.cat = h.cluster.cat.Next(last, st)
	}
	if catalog.HasDropped(last.GetStreams(), st.Streams) {
		h.counts.forget(h.cluster.cat)
	}
	h.replicas.resize(len(st.Partitions))
	var out outcome
	for _, cfg := range st.Partitions {
		if newCatalog || last == nil || int(cfg.Id) >= len(last.Partitions) || last.Partitions[cfg.Id] != cfg {
			h.configure(cfg, &out)
		}
	}
	if newCatalog {
		h.cluster.noteKnown(h.cluster.cat.NextID)
	}
	h.primaries = h.primaries[:0]
	h.replicas.all(func(hd *hosted) {
		hd.mu.Lock()
		if hd.r.Role() == replica.RolePrimary {
			h.primaries = append(h.primaries, hd)
		}
		hd.mu.Unlock()
	})
	h.shareCache()
	h.compactor.ClusterChanged()
	h.outbound.reconcile(h.wantedPeers(st))
	// Ticks that came before the state that they were issued in. Only now is it known which partitions they are for.
	n := 0
	for n < len(h.early) && h.early[n].index <= st.Index {
		h.tick(h.early[n], &out)
		n++
	}
	h.early = append(h.early[:0], h.early[n:]...)
	h.finish(&out)
}

func (h *Host) configure(cfg *internalv1.PartitionConfig, out *outcome) {
	p := ids.PartitionID(cfg.Id)
	hd := h.replicas.slot(p)
	if !slices.Contains(cfg.Replicas, string(h.cfg.Node)) {
		if hd != nil {
			h.remove(hd, cfg, out)
		}
		return
	}
	if hd == nil {
		hd = h.newHosted(p)
		hd.r.Init() // what a copy that was removed has left may still be there
		h.replicas.setSlot(p, hd)
	}
	hd.event(out, func(r *replica.Replica) {
		if r.Apply(h.clock.uptime(), h.cluster.cat, cfg) {
			h.outbound.connect(r)
		}
	})
}

func (h *Host) newHosted(p ids.PartitionID) *hosted {
	hd := &hosted{host: h, r: replica.New(p, h.cfg.Node, h.boot, &h.opt, logformat.ProducerLoader(h.store, p), h.cfg.ProducerCache)}
	hd.findings.init()
	return hd
}

// remove deletes a replica that isn't assigned to this node any more. An older configuration than the replica knows,
// from a Raft log that still catches up, removes nothing.
func (h *Host) remove(hd *hosted, cfg *internalv1.PartitionConfig, out *outcome) {
	removed := false
	hd.event(out, func(r *replica.Replica) { removed = r.Remove(cfg) })
	if removed {
		h.replicas.setSlot(hd.r.ID(), nil)
		h.log.Info("removed a replica that is no longer assigned to this node", "partition", hd.r.ID(), "epoch", cfg.Epoch)
	}
}

// wantedPeers are the nodes that hold other replicas of the partitions whose primary is here.
func (h *Host) wantedPeers(st *internalv1.ClusterState) map[ids.NodeID]bool {
	out := map[ids.NodeID]bool{}
	for _, hd := range h.primaries {
		if int(hd.r.ID()) >= len(st.Partitions) {
			continue
		}
		for _, id := range st.Partitions[hd.r.ID()].Replicas {
			if ids.NodeID(id) != h.cfg.Node {
				out[ids.NodeID(id)] = true
			}
		}
	}
	return out
}

// shareCache divides the memory for recent batches among the logs.
func (h *Host) shareCache() {
	logs := int64(max(1, len(h.primaries)) * max(1, len(h.cluster.cat.Streams)))
	h.opt.RecentBytes.Store(h.cfg.CacheBytes / logs)
}
