package replica

import (
	"cmp"
	"math"
	"slices"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/offsets"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
)

// maskedLog is the key of Catalog.masks.
type maskedLog struct {
	partition ids.PartitionID
	stream    ids.StreamID
}

// noteErasures derives the masks of the erasures for which some replica may not have been rewritten.
func (c *Catalog) noteErasures(st *internalv1.ClusterState) {
	c.masks, c.erasures = map[maskedLog]logformat.Masks{}, map[maskedLog]uint64{}
	for _, e := range st.Erasures {
		for _, m := range e.Erased {
			log := maskedLog{ids.PartitionID(m.Partition), ids.StreamID(m.Log)}
			if c.erasures[log] = max(c.erasures[log], m.Index); m.Index > st.ErasedIndex {
				set, _ := offsets.Decode(m.Offsets) // the catalog has validated it
				c.masks[log] = append(c.masks[log], logformat.Mask{Offsets: set, Index: m.Index, Through: ids.Tick(m.ThroughTick), FirstView: ids.StreamID(m.FirstView)})
			}
		}
	}
	for _, masks := range c.masks {
		slices.SortStableFunc(masks, func(a, b logformat.Mask) int { return cmp.Compare(a.Index, b.Index) })
	}
}

// Masks returns what readers must not see of a log, until every replica has been rewritten.
func (c *Catalog) Masks(p ids.PartitionID, s ids.StreamID) logformat.Masks {
	return c.masks[maskedLog{p, s}]
}

// HasErased reports whether this replica may still store erased records of a log. Its column files and summaries must then not be used, and
// nothing is uploaded.
func (rw *Rewriter) HasErased(s ids.StreamID) bool { return rw.NeedsErasing(s, math.MaxUint64) }

// NeedsErasing is HasErased for the masks up to an index. A learner may yet receive the records from its primary.
func (rw *Rewriter) NeedsErasing(s ids.StreamID, index uint64) bool {
	st, last := rw.log.streams[s], rw.log.cat.Masks(rw.log.id, s).UpTo(index).Index()
	return last > 0 && (st != nil && last > st.rewrites.erasedIndex || rw.member.readable() != nil)
}

// Redact replaces committed batches of a log and of its segment log, and deletes derived data. It returns false and does nothing if the log no
// longer has the version that was read. It omits the batches that retention has removed since.
func (rw *Rewriter) Redact(s ids.StreamID, read LogVersion, derived []logformat.Mutation, batches, entries []StoredBatch) bool {
	if !rw.Reseal(s, read, derived, batches) {
		return false
	}
	st := rw.log.streams[s]
	if segments := rw.log.streams[logformat.SegmentLogOf(s)]; segments != nil {
		for _, e := range entries {
			if e.End > segments.start {
				st.rewrites.sealOp = rw.log.write(logformat.Mutation{Key: storage.LogKey(rw.log.id, logformat.SegmentLogOf(s), e.Base), Value: e.Value})
			}
		}
	}
	st.rewrites.rewriteOp = st.rewrites.sealOp
	st.clearRecent()
	return true
}

// NoteErased records that a version of a log lacks the records of the masks up to an index. It returns false if the log has changed since.
// A restart forgets it, which costs only another pass.
func (rw *Rewriter) NoteErased(s ids.StreamID, read LogVersion, index uint64) bool {
	st := rw.log.streams[s]
	if st == nil || rw.version(s) != read {
		return false
	}
	st.rewrites.erasedIndex = max(st.rewrites.erasedIndex, index)
	return true
}

// ForgetErased records that a log may again have records of the masks after an index.
func (rw *Rewriter) ForgetErased(s ids.StreamID, after uint64) {
	if st := rw.log.streams[logformat.OwnerOf(s)]; st != nil {
		st.rewrites.erasedIndex = min(st.rewrites.erasedIndex, after)
	}
}
