package partition

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/storage"
)

// TransactionEnd is how a transaction ends.
type TransactionEnd struct {
	ID    uint64
	Tick  ids.Tick  // from which on its records count; 0: it is aborted
	Since ids.Epoch // the partition's, as it was prepared there; 0: this node has asked
	// Markers end transactions of Kafka's producers at the same tick. If the transaction isn't open here any more, they are appended as any others.
	Markers []Marker
}

// Marker ends the transaction of a Kafka producer in a log; Done is called as AppendRecords does.
type Marker struct {
	Stream ids.StreamID
	Body   []byte
	CRC    uint32
	Done   func(replica.AppendResult, error)
}

// EndTransaction ends a transaction of this cluster's own in a partition whose primary is here, and calls done once, from any goroutine: with nil when
// that is committed, or if nothing of the transaction is here.
//
// Errors: NotPrimary, also when the primary changes meanwhile; Unavailable.
func (h *Host) EndTransaction(p ids.PartitionID, end TransactionEnd, done func(error)) {
	refuse := func(err error) {
		for _, m := range end.Markers {
			m.Done(replica.AppendResult{}, err)
		}
		done(err)
	}
	markers, size, err := markersOf(end.Markers)
	hd := h.slot(p)
	switch {
	case err != nil:
		refuse(err)
		return
	case hd == nil:
		refuse(fault.New(fault.NotPrimary, "partition %d is not on this node; retry", p))
		return
	}
	var out outcome
	hd.mu.Lock()
	if hd.r.Removed() || h.stopped.Load() {
		hd.mu.Unlock()
		refuse(fault.New(fault.NotPrimary, "partition %d is not on this node any more; retry", p))
		return
	}
	h.counts.pending.Add(1 + int64(len(markers)))
	h.flight.force(hd, size) // ticks wait for them
	for _, q := range markers {
		q.ArrivalMicros = h.clock.stamp(h.cfg.Now().UnixMicro())
	}
	hd.r.Sequencer().EndTransaction(h.now(), end.ID, end.Tick, end.Since, markers, func(_ replica.AppendResult, err error) { done(err) })
	h.settle(hd, &out)
	hd.mu.Unlock()
	h.finish(&out)
}

func markersOf(all []Marker) (out []*replica.Request, size int64, err error) {
	for _, m := range all {
		head, err := logformat.KafkaHeader(m.Body)
		if err != nil {
			return nil, 0, err
		}
		head.Stream, head.PayloadLen, head.PayloadCRC = m.Stream, uint32(len(m.Body)), m.CRC
		out, size = append(out, &replica.Request{Header: head, Payload: m.Body, Done: m.Done}), size+int64(len(m.Body))
	}
	return out, size, nil
}

// endedLocal is endedFrom for the markers on the disk. If markers from that offset on have been evicted, it only returns the local start; otherwise 0.
func (h *Host) endedLocal(p ids.PartitionID, s ids.StreamID, from ids.Offset, fn func(marker ids.Offset, t *logformat.EndedTransaction) bool) (local ids.Offset, err error) {
	it, err := h.store.Iter(logformat.EndedKey(p, s, from), logformat.EndedKey(p, s+1, 0))
	if err != nil {
		return 0, err
	}
	defer func() {
		if cerr := it.Close(); err == nil {
			err = cerr
		}
	}()
	// An eviction moves the local start before it deletes anything, so the iterator has every marker from this offset on.
	if l, _ := h.tieredLog(p, s); from < l.Local && l.Start < l.Local {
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

// AbortedTransaction is a transaction whose records don't count.
type AbortedTransaction struct {
	ProducerID int64
	First      ids.Offset // of its first batch in the log
}

// Aborted returns the aborted transactions that have records, or their marker, in [from, to) of a stream's log, by First. Errors as Read.
func (h *Host) Aborted(p ids.PartitionID, stream ids.StreamID, from, to ids.Offset) (out []AbortedTransaction, err error) {
	if _, err := h.extent(p, stream); err != nil {
		return nil, err
	}
	err = h.endedFrom(p, stream, from, func(_ ids.Offset, t *logformat.EndedTransaction) bool {
		if !t.Commits && t.First < to {
			out = append(out, AbortedTransaction{logformat.KafkaID(t.Producer), t.First})
		}
		return t.Stable < to
	})
	slices.SortFunc(out, func(a, b AbortedTransaction) int { return cmp.Compare(a.First, b.First) })
	return out, h.damaged(h.slot(p), err)
}

// needed is what lowWater says, further back where a transaction begins that committed at or behind it: who reads committed records only
// passes them at first, and reads them when the marker comes.
func (h *Host) needed(r *replica.Replica, s ids.StreamID) (need ids.Offset, err error) {
	low, _ := h.lowWater(r.ID(), s)
	if need = low; low == ^ids.Offset(0) {
		return need, nil
	}
	err = h.endedFrom(r.ID(), s, low, func(_ ids.Offset, t *logformat.EndedTransaction) bool {
		if t.Commits {
			need = min(need, t.First)
		}
		return t.Stable < low
	})
	return need, err
}

// ProducerState is what a partition remembers of a Kafka client's producer.
type ProducerState struct {
	ProducerID       int64
	Epoch            int16
	LastSequence     int32 // of its last record; -1: none in this epoch
	LastTimestamp    int64 // when it appended last, milliseconds since the Unix epoch
	CoordinatorEpoch int32 // of the last marker; -1: there was none
	Open             bool  // a transaction of it hasn't ended
	First            ids.Offset
}

// Producers returns the Kafka producers that a stream's log remembers in a partition, whose primary is here, as they are on disk.
func (h *Host) Producers(p ids.PartitionID, stream ids.StreamID) (out []ProducerState, err error) {
	hd := h.slot(p)
	if hd == nil {
		return nil, fault.New(fault.NotPrimary, "partition %d is not on this node; retry", p)
	}
	hd.mu.Lock()
	if err = hd.r.Readable(); err == nil && hd.r.Role() != replica.RolePrimary {
		err = hd.r.MovedError()
	}
	hd.mu.Unlock()
	if err != nil {
		return nil, err
	}
	lo, _ := storage.ProducerRange(p, stream)
	_, hi := storage.ProducerRange(p, stream)
	it, err := h.store.Iter(lo, hi)
	if err != nil {
		return nil, err
	}
	defer func() {
		if cerr := it.Close(); err == nil {
			err = cerr
		}
	}()
	for ok := it.SeekGE(storage.ProducerKey(p, stream, logformat.KafkaProducerBit)); ok; ok = it.Next() {
		k, _ := logformat.ParseProducerStoreKey(it.Key())
		var rec logformat.ProducerRecord
		if err := rec.Decode(it.Value()); err != nil {
			return nil, h.damaged(hd, err)
		}
		if s := rec.Session(); s.Epoch != logformat.UnknownEpoch {
			out = append(out, ProducerState{
				ProducerID: logformat.KafkaID(k.ID), Epoch: s.Epoch, LastSequence: s.Last, LastTimestamp: int64(rec.Tick) / 1000,
				CoordinatorEpoch: s.Coordinator, Open: s.Open, First: s.First,
			})
		}
	}
	return out, it.Error()
}
