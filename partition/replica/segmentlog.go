package replica

import (
	"math"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record/formats"
)

// The segments of a stream are listed in its segment log, a second log in the same partition. Each of its batches describes one segment, and has that
// segment's offsets. It is replicated, truncated, trimmed, copied and backed up like any other log.
//
// The start of the stream's own log (streamLog.start) is therefore only its local start. LogStart returns the start that readers see.

// ArchivedRange returns the offsets of a stream that its segment log covers.
//
// Uncommitted entries count. After a restart, the entry that permitted an eviction may not be known to be committed, and the evicted records must not
// appear to have expired meanwhile.
func (r *Replica) ArchivedRange(s ids.StreamID) (from, to ids.Offset, ok bool) {
	return r.log.streams.archivedRange(s)
}

// LogStart returns the offset of a stream's first record, whether it is local or archived.
func (r *Replica) LogStart(s ids.StreamID) ids.Offset { return r.log.streams.start(s) }

// LogSince returns the ID of the first object that was created after LogStart last moved, or 0 if that is unknown. The log must exist.
func (r *Replica) LogSince(s ids.StreamID) ids.StreamID { return r.log.streams.since(s) }

// archivedRange is Replica.ArchivedRange.
func (logs streamLogs) archivedRange(s ids.StreamID) (from, to ids.Offset, ok bool) {
	segments := logs[logformat.SegmentLogOf(s)]
	if segments == nil || logformat.IsSegmentLog(s) {
		return 0, 0, false
	}
	from = max(segments.start, segments.floor.Start)
	return from, segments.next, from < segments.next
}

// start is Replica.LogStart.
func (logs streamLogs) start(s ids.StreamID) ids.Offset {
	st := logs[s]
	if st == nil {
		return 0
	}
	from, _, ok := logs.archivedRange(s)
	if ok {
		return from
	}
	return max(from, st.start)
}

// since is Replica.LogSince.
func (logs streamLogs) since(s ids.StreamID) ids.StreamID {
	st, segments := logs[s], logs[logformat.SegmentLogOf(s)]
	if segments == nil {
		return st.since
	}
	if st.since == 0 && st.start > 0 || segments.since == 0 && segments.start > segments.floor.Start {
		return 0
	}
	return max(st.since, segments.since, segments.floor.Since)
}

// uploadFrom returns the first offset of a stream that is local and in no segment.
func (logs streamLogs) uploadFrom(s ids.StreamID) ids.Offset {
	from := logs[s].start
	if segments := logs[logformat.SegmentLogOf(s)]; segments != nil {
		from = max(from, segments.next)
	}
	return from
}

// ErrUploadObsolete means that the log or its primary has changed since an upload began. The collector deletes the object.
var ErrUploadObsolete = fault.New(fault.Stale, "the log has changed during the upload")

// CanAppendSegment reports whether the replica can append to a stream's segment log now. An upload is not begun otherwise, because it would be abandoned.
func (r *Replica) CanAppendSegment(s ids.StreamID) bool {
	return r.member.role == RolePrimary && r.log.streams[s] != nil && r.seq.Refusal() == nil && r.seq.openFor(&Request{Header: logformat.Header{Stream: logformat.SegmentLogOf(s)}}) &&
		(r.LogStart(s) == 0 || r.LogSince(s) != 0) // the floor needs it; see Host.Current
}

// AppendSegment appends the entry of a segment that was uploaded in term t. If it returns nil, done is called as for an append.
func (r *Replica) AppendSegment(now time.Duration, wall int64, t logformat.Term, s ids.StreamID, d *internalv1.Segment, done func(AppendResult, error)) error {
	var last logformat.Header
	if err := last.Decode(d.Blocks[len(d.Blocks)-1].LastHeader); err != nil {
		return err
	}
	if r.member.role != RolePrimary || r.log.hard.Term != t || r.log.streams[s] == nil || !r.log.cat.Uploads(s) {
		return ErrUploadObsolete
	}
	if !r.CanAppendSegment(s) || r.rewriter.HasErased(s) || r.files.HasEarlyFile(s) || d.ErasedIndex < r.Log(s).Version.Erasures {
		return ErrUploadObsolete
	}
	from := r.log.streams.uploadFrom(s)
	if from < ids.Offset(d.Blocks[0].Base) || from >= last.End() {
		return ErrUploadObsolete
	}
	payload, err := proto.Marshal(d)
	if err != nil {
		return fault.Wrap(fault.Internal, err, "encode a segment")
	}
	floor, first := logformat.LogFloor{Start: r.LogStart(s), Since: r.LogSince(s)}, r.log.streams[logformat.SegmentLogOf(s)] == nil
	if err := r.seq.fillSegmentLog(now, wall, s, from, floor, d); err != nil {
		return err
	}
	r.seq.enterSegment(now, wall, s, from, last.End(), floor, payload).wait(waiter{done: done})
	if first {
		r.retention.NoteSince(logformat.SegmentLogOf(s), floor.Since)
	}
	return nil
}

// fillSegmentLog covers the offsets below `to` that were removed without being uploaded, because the offsets of a log are consecutive.
func (sq *Sequencer) fillSegmentLog(now time.Duration, wall int64, s ids.StreamID, to ids.Offset, floor logformat.LogFloor, following *internalv1.Segment) error {
	segments := sq.log.streams[logformat.SegmentLogOf(s)]
	for segments != nil && segments.next < to {
		// Searches need a header that is not below any of the missing batches, and not above the next block's.
		var last logformat.Header
		if err := last.Decode(following.Blocks[0].LastHeader); err != nil {
			return err
		}
		last.Base, last.Count = segments.next, uint32(min(to-segments.next, math.MaxUint32))
		last.StreamBytes, last.PayloadLen = following.Blocks[0].StreamBytes, 0
		b := &internalv1.SegmentBlock{Base: uint64(last.Base), StreamBytes: last.StreamBytes, LastHeader: make([]byte, logformat.HeaderLen)}
		last.Encode(b.LastHeader)
		payload, err := proto.Marshal(&internalv1.Segment{Blocks: []*internalv1.SegmentBlock{b}})
		if err != nil {
			return fault.Wrap(fault.Internal, err, "encode a segment")
		}
		sq.enterSegment(now, wall, s, last.Base, last.End(), floor, payload)
	}
	return nil
}

func (sq *Sequencer) enterSegment(now time.Duration, wall int64, s ids.StreamID, base, end ids.Offset, floor logformat.LogFloor, payload []byte) *entry {
	e := &entry{at: now, Entry: logformat.Entry{Payload: payload, Header: logformat.Header{
		Stream: logformat.SegmentLogOf(s), Base: base, Count: uint32(end - base), Sequence: uint64(floor.Start), Schema: uint32(floor.Since),
		Uncompressed: uint32(len(payload)), PayloadLen: uint32(len(payload)), PayloadCRC: formats.Checksum(payload),
	}}}
	if segments := sq.log.streams[e.Stream]; segments != nil {
		e.StreamBytes = segments.nextBytes
	}
	sq.enter(now, e, wall)
	return e
}

// Evict removes the local batches below `at`, if committed segments hold them. Readers see no change.
func (rt *Retention) Evict(s ids.StreamID, at logformat.Position) bool {
	st, segments := rt.log.streams[s], rt.log.streams[logformat.SegmentLogOf(s)]
	if st == nil || segments == nil || at.Base > segments.committed || at.Base <= st.start {
		return false
	}
	// The last batch stays, because recovery and learners get the log's highest timestamp from it.
	if at.Base >= st.committed {
		return false
	}
	since := st.since
	if st.start == 0 {
		since = 1 // every object has seen the log begin at 0
	}
	rt.Trim(s, at.Base, at, since)
	return true
}

// TrimPoint is a new start of a stream's log.
type TrimPoint struct {
	Start   ids.Offset
	Local   logformat.Position // the batch that holds start; unused if start is not above the local start
	Segment logformat.Position // the entry of the segment log that holds start, or that log's committed end

	// The local start and the committed end of the segment log, as they were before the point was searched for.
	Evicted, Archived ids.Offset
}

// TrimLog removes the records below a point from the disk and from the segment log. It does nothing and returns false if the point is out of date: an
// eviction may have hidden batches from the search, and a new segment would bring the records back.
func (rt *Retention) TrimLog(s ids.StreamID, to TrimPoint, since ids.StreamID) bool {
	if st := rt.log.streams[s]; st == nil || st.start != to.Evicted {
		return false
	}
	if segments := rt.log.streams[logformat.SegmentLogOf(s)]; segments != nil {
		if to.Start >= to.Archived && segments.next != to.Archived {
			return false
		}
		// First the segment log, so that a crash cannot leave a hole between the two.
		rt.Trim(logformat.SegmentLogOf(s), min(to.Start, segments.committed), to.Segment, since)
	}
	rt.Trim(s, to.Start, to.Local, since)
	return true
}

// forgetSegmentLog undoes the creation of a segment log whose first entry is truncated. The next primary may begin it at another offset.
func (l *entryLog) forgetSegmentLog(e *entry) []logformat.Mutation {
	if !logformat.IsSegmentLog(e.Stream) || e.StreamBytes > 0 {
		return nil
	}
	delete(l.streams, e.Stream)
	return []logformat.Mutation{{Key: logformat.TrimmedKey(l.id, e.Stream)}}
}

// SegmentUse says whether a partition needs an object in the archive.
type SegmentUse uint8

const (
	// SegmentNeeded means that the log names the object, may yet name it, or that this node cannot tell.
	SegmentNeeded SegmentUse = iota
	// SegmentExpired means that retention or DROP has removed its records. The caller must wait for partition.Host.Trimmed before it deletes the object.
	SegmentExpired
	// SegmentOrphaned means that its upload was abandoned.
	SegmentOrphaned
)

// UseOf reports whether an established primary's log needs an object in the archive. entry is the entry of the segment log that covers the
// object's last offset, or nil.
func (l *LogState) UseOf(n logformat.SegmentName, entry *logformat.Segment) SegmentUse {
	switch {
	case l.Catalog.Dropped(n.Stream):
		return SegmentExpired
	case n.Cluster == l.Catalog.Cluster && l.Term.Less(n.Term), l.SegmentPending, l.Catalog.Streams[n.Stream] == nil:
		return SegmentNeeded
	case n.End <= l.Start:
		return SegmentExpired
	case len(l.Catalog.Masks(l.Partition, l.Stream)) > 0: // the replicas may name different versions of a segment
		return SegmentNeeded
	case entry != nil && entry.Name == n.String():
		return SegmentNeeded
	case entry != nil && entry.ErasedIndex > 0: // it may have erased records
		return SegmentExpired
	}
	return SegmentOrphaned
}
