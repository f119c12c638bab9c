package replica

import (
	"iter"
	"maps"
	"sort"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// ID returns the replica's partition. It never changes, so this method needs no lock.
func (r *Replica) ID() ids.PartitionID { return r.log.id }

// Role returns the replica's current role.
func (r *Replica) Role() Role { return r.member.role }

// Term returns the newest term that the replica has seen.
func (r *Replica) Term() logformat.Term { return r.log.hard.Term }

// Commit returns the highest LSN that the replica knows to be committed.
func (r *Replica) Commit() logformat.LSN { return r.log.commit }

// Config returns the newest configuration that the replica has applied. The caller must not change it.
func (r *Replica) Config() *internalv1.PartitionConfig { return r.member.cfg }

// Catalog returns the catalog of the last Apply.
func (r *Replica) Catalog() *Catalog { return r.log.cat }

// Removed reports whether Remove has succeeded. A removed replica must not receive further events.
func (r *Replica) Removed() bool { return r.member.removed }

// Held reports whether the replica has stopped because its primary lacks committed batches, and waits for an operator.
func (r *Replica) Held() bool { return r.log.hard.Held }

// Established reports whether the replica is a primary that all in-sync replicas have confirmed, and that knows of no newer epoch.
func (r *Replica) Established() bool {
	return r.member.role == RolePrimary && r.peers.established && !r.peers.superseded
}

// HasPendingWrites reports whether some of the replica's writes are not durable yet.
func (r *Replica) HasPendingWrites() bool { return r.log.writes.done < r.log.writes.last }

// Streams returns the IDs of the replica's logs, including segment logs, in no particular order.
func (r *Replica) Streams() iter.Seq[ids.StreamID] { return maps.Keys(r.log.streams) }

// Readable returns nil if the replica may serve reads. Errors: NotPrimary if it was removed, Corrupted, Unavailable if it is not in sync.
func (r *Replica) Readable() error { return r.member.readable() }

// FirstAfterEpoch returns the first entry of a later epoch, or the highest possible LSN if there is none.
func (r *Replica) FirstAfterEpoch(epoch ids.Epoch) logformat.LSN {
	starts := r.log.hist.Starts
	if i := sort.Search(len(starts), func(i int) bool { return starts[i].Term.Epoch > epoch }); i < len(starts) {
		return starts[i].First
	}
	return ^logformat.LSN(0)
}

// Epoch returns the newest epoch that the replica has seen.
func (r *Replica) Epoch() ids.Epoch { return r.log.epoch() }

// cache keeps a primary's committed batch in memory for readers. The cached batches must be consecutive, so any other batch empties the cache.
func (r *Replica) cache(st *streamLog, e *entry) {
	limit := r.opt.RecentBytes.Load()
	if r.member.role != RolePrimary || e.Payload == nil || logformat.IsSegmentLog(e.Stream) || limit == 0 {
		st.clearRecent()
		return
	}
	st.addRecent(e, limit)
}
