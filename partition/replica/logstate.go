package replica

import (
	"sort"

	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
)

// LogEnd is the extent of a stream's log in a partition, as far as it is committed.
type LogEnd struct {
	Start    ids.Offset // of the first record
	Local    ids.Offset // of the first record on this node's disk; those before it are in the archive
	End      ids.Offset // after the last record
	LastTick ids.Tick   // of the last batch ever committed; 0: none
	Bytes    int64      // of the payloads on this node's disk
	// Established reports that this is the primary, and that all in-sync replicas have responded in its term. Only then is every acknowledged record
	// below End.
	Established bool

	Received     ids.Offset // after the last record that this replica has, committed or not
	Stable       ids.Offset // the first offset of the oldest transaction that hasn't ended; End when there is none
	MaxTimestamp int64      // the highest of all records' timestamps, milliseconds since the Unix epoch
	Epoch        ids.Epoch  // the partition's, as this node knows it
	LeaderSince  ids.Epoch  // this node has been the primary from this epoch on without a break; 0: it isn't
}

// Extent is the readable part of a stream's log at one moment.
type Extent struct {
	Start, End ids.Offset
	Local      ids.Offset // the batches below it are only in the archive
	Masks      logformat.Masks

	redundant []ids.Offset
}

// RecentBatch is a committed batch in memory. It stays valid without the replica's lock until its lease is released, and must not be changed.
type RecentBatch struct {
	*logformat.Header
	Payload []byte
	Lease   *buffer.Lease
}

// maxRecent bounds the entries that are taken from memory at once.
const maxRecent = 256

// LogState is the state of a stream's log and its segment log at one moment.
type LogState struct {
	Partition ids.PartitionID
	Stream    ids.StreamID
	Exists    bool // the replica has a log for the stream, which may be empty
	Catalog   *Catalog
	Version   LogVersion

	Term         logformat.Term
	Primary      bool
	Established  bool      // see Replica.Established
	PrimarySince ids.Epoch // the replica has been the primary without a break since this epoch; 0: it is not
	Closed       ids.Tick  // the primary's highest closed tick

	Start     ids.Offset // of the first record, whether it is local or archived
	Local     ids.Offset // of the first record on this node's disk
	Stable    ids.Offset // the last stable offset: no open transaction begins below it
	Committed ids.Offset // after the last committed record
	Next      ids.Offset // after the last record, committed or not

	LocalBytes, CommittedBytes uint64   // payload bytes ever appended before Local, and before Committed
	Cleaning                   Cleaning // of a compacted topic, as the primary has decided

	Archived       ids.Offset // the committed end of the segment log
	SegmentBytes   uint64     // payload bytes of the segment log before Archived
	SegmentPending bool       // the segment log has uncommitted entries
}

// Log returns the state of a stream's log. Its offsets are 0 if the replica has nothing of the stream.
func (r *Replica) Log(s ids.StreamID) LogState {
	l := LogState{
		Partition: r.log.id, Stream: s, Catalog: r.log.cat, Term: r.log.hard.Term, Closed: r.seq.ticks.closed, Version: r.rewriter.version(s),
		Primary: r.member.role == RolePrimary, Established: r.Established(), PrimarySince: r.primarySince,
	}
	if st := r.log.streams[s]; st != nil {
		l.Start, l.Local, l.Stable, l.Committed = r.LogStart(s), st.start, st.stable(), st.committed
		l.LocalBytes, l.CommittedBytes = st.startBytes, st.committedBytes
		l.Exists, l.Next, l.Cleaning = true, st.next, st.clean
	}
	if segments := r.log.streams[logformat.SegmentLogOf(s)]; segments != nil {
		l.Archived, l.SegmentBytes, l.SegmentPending = segments.committed, segments.committedBytes, segments.next > segments.committed
	}
	return l
}

// Extent returns the readable part of a stream's log.
func (r *Replica) Extent(s ids.StreamID) (x Extent) {
	if st := r.log.streams[s]; st != nil {
		x.Start, x.Local, x.End, x.Masks = r.LogStart(s), st.start, st.committed, r.log.cat.Masks(r.log.id, s)
		x.redundant = st.copies.in(r.log.hard.Term, x.Start)
	}
	return x
}

// RecentBytes returns the memory of the batches that Recent can return.
func (r *Replica) RecentBytes() (bytes int64) {
	for _, st := range r.log.streams {
		bytes += st.recentBytes
	}
	return bytes
}

// Recent appends consecutive batches of a stream that are in memory, of which the first has an offset or follows it. The caller holds their leases.
func (r *Replica) Recent(dst []RecentBatch, s ids.StreamID, from ids.Offset) []RecentBatch {
	st := r.log.streams[s]
	if st == nil || len(st.recent) == 0 || from < st.recent[0].Base {
		return dst
	}
	i := sort.Search(len(st.recent), func(i int) bool { return st.recent[i].End() > from })
	for _, e := range st.recent[i:min(len(st.recent), i+maxRecent)] {
		if e.Payload == nil {
			break // on disk
		}
		dst = append(dst, RecentBatch{&e.Header, e.Payload, e.lease.Hold()})
	}
	return dst
}

// End returns the committed extent of a stream's log.
func (r *Replica) End(stream ids.StreamID) LogEnd {
	out := LogEnd{Epoch: ids.Epoch(r.member.cfg.Epoch)}
	if r.member.role == RolePrimary {
		out.Established, out.LeaderSince = r.peers.established, r.primarySince
	}
	if st := r.log.streams[stream]; st != nil {
		out.Start, out.End, out.LastTick, out.Bytes = r.LogStart(stream), st.committed, st.lastTick, int64(st.committedBytes-st.startBytes)
		out.Local, out.Stable, out.MaxTimestamp = max(st.start, out.Start), st.stable(), st.committedHighest
		out.Received = st.next
	}
	return out
}
