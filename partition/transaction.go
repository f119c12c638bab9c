package partition

import (
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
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
	hd := h.replicas.slot(p)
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
	if hd.r.Removed() || h.life.stopped.Load() {
		hd.mu.Unlock()
		refuse(fault.New(fault.NotPrimary, "partition %d is not on this node any more; retry", p))
		return
	}
	h.counts.pending.Add(1 + int64(len(markers)))
	h.flight.force(hd, size) // ticks wait for them
	for _, q := range markers {
		q.ArrivalMicros = h.clock.arrival()
	}
	hd.r.Sequencer().EndTransaction(h.clock.uptime(), end.ID, end.Tick, end.Since, markers, func(_ replica.AppendResult, err error) { done(err) })
	hd.settle(&out)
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
