package partition

import (
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/replica"
)

// Watch calls fn after each commit in a stream's log here, and when the replica stops being the primary, until stop is called; fn may
// run once more while stop returns. It must not block. If this node has no in-sync replica, fn is called at once.
func (h *Host) Watch(p ids.PartitionID, stream ids.StreamID, fn func()) (stop func()) {
	hd := h.replicas.slot(p)
	if hd == nil {
		fn()
		return func() {}
	}
	var w *replica.Watcher
	hd.Update(func(r *replica.Replica) { w = r.Watch(stream, fn) })
	if w == nil {
		fn()
		return func() {}
	}
	return func() {
		hd.mu.Lock()
		defer hd.mu.Unlock()
		hd.r.Unwatch(stream, w)
	}
}

// OfferReader reports whether a reader may be directed to a node: the primary is here, and the node is a connected in-sync follower. That
// follower is sent the commit LSN, so that the reader finds the same end of the log there.
func (h *Host) OfferReader(p ids.PartitionID, node ids.NodeID) (ok bool) {
	if hd := h.replicas.slot(p); hd != nil {
		hd.Update(func(r *replica.Replica) { ok = r.Peers().OfferReader(node) })
	}
	return ok
}
