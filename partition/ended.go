package partition

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
)

// endedFrom calls fn for the transactions whose markers are at an offset or later, by marker, until it returns false. It does not contact the archive.
//
// After each evicted segment, fn also gets a committed transaction without records, which has the last stable offset at that point. Callers stop on
// that offset, and would otherwise visit all segments of a log that has no transactions.
func (rd *Reader) endedFrom(p ids.PartitionID, s ids.StreamID, from ids.Offset, fn func(marker ids.Offset, t *logformat.EndedTransaction) bool) error {
	for more := true; more; {
		local, err := rd.endedLocal(p, s, from, fn)
		if err != nil || local <= from {
			return err
		}
		err = rd.tier.SegmentsFrom(p, s, from, func(g *logformat.Segment) bool {
			for _, t := range g.Transactions {
				if marker := ids.Offset(t.Marker); more && marker >= from && marker < local {
					more = fn(marker, &logformat.EndedTransaction{Producer: t.Producer, First: ids.Offset(t.First), Stable: ids.Offset(t.Stable), Commits: t.Commits})
				}
			}
			if more && g.End <= local {
				more = fn(g.End, &logformat.EndedTransaction{First: g.End, Stable: ids.Offset(g.Stable), Commits: true})
			}
			return more && g.End < local
		})
		if err != nil {
			return err
		}
		from = local
	}
	return nil
}

// endedLocal is endedFrom for the markers on the disk. If markers from that offset on have been evicted, it only returns the local start; otherwise 0.
func (rd *Reader) endedLocal(p ids.PartitionID, s ids.StreamID, from ids.Offset, fn func(marker ids.Offset, t *logformat.EndedTransaction) bool) (local ids.Offset, err error) {
	it, err := rd.store.Iter(logformat.EndedKey(p, s, from), logformat.EndedKey(p, s+1, 0))
	if err != nil {
		return 0, err
	}
	defer func() {
		if cerr := it.Close(); err == nil {
			err = cerr
		}
	}()
	// An eviction moves the local start before it deletes anything, so the iterator has every marker from this offset on.
	if l, _ := rd.replicas.tieredLog(p, s); from < l.Local && l.Start < l.Local {
		return l.Local, nil
	}
	for ok := it.First(); ok; ok = it.Next() {
		var t logformat.EndedTransaction
		if err := t.Decode(it.Value()); err != nil {
			return 0, fault.Wrap(fault.Corrupted, err, "partition %d, stream %d", p, s)
		}
		_, marker, _ := logformat.ParsePairKey(it.Key(), logformat.KeyEnded)
		if !fn(ids.Offset(marker), &t) {
			return 0, nil
		}
	}
	return 0, it.Error()
}

// AbortedTransaction is a transaction whose records readers must skip.
type AbortedTransaction struct {
	ProducerID int64
	First      ids.Offset // of its first batch in the log
}

// Aborted returns the aborted transactions that have records, or their marker, in [from, to) of a stream's log, by First. Errors as Read.
func (rd *Reader) Aborted(p ids.PartitionID, stream ids.StreamID, from, to ids.Offset) (out []AbortedTransaction, err error) {
	if _, err := rd.replicas.extent(p, stream); err != nil {
		return nil, err
	}
	err = rd.endedFrom(p, stream, from, func(_ ids.Offset, t *logformat.EndedTransaction) bool {
		if !t.Commits && t.First < to {
			out = append(out, AbortedTransaction{logformat.KafkaID(t.Producer), t.First})
		}
		return t.Stable < to
	})
	slices.SortFunc(out, func(a, b AbortedTransaction) int { return cmp.Compare(a.First, b.First) })
	return out, rd.replicas.slot(p).ReportDamage(err)
}
