package partition

import (
	"slices"
	"sync"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
)

// Where no other node has replicas of some partitions, batches in all of them are one write of this node's store: they are there together or not at all, whatever dies. With one
// tick for all they are a transaction that needs no preparing, no decision and no markers.
//
// That ends as soon as a learner copies one of the partitions. It isn't proposed for the in-sync set before it has all such batches (maybeJoin): else it could lead the partition
// without one whose fellows are on the disk here.

// AppendTogether appends batches to logs of several partitions whose primary is here, all at one tick or none, and calls done once, from any goroutine: with what Append gives for each.
// They have no producer, and belong to no transaction. False: that isn't possible here and now, nothing was done, and done isn't called.
//
// Errors: Conflict with ReasonChanged, when keys have changed since AppendRequest.UnchangedSince; Unavailable with OUTCOME_UNKNOWN.
func (h *Host) AppendTogether(reqs []AppendRequest, done func([]replica.AppendResult, error)) bool {
	t := &together{h: h, reqs: reqs, results: make([]replica.AppendResult, len(reqs)), left: len(reqs), done: done}
	if h.writes.err() != nil || h.store.Room() != nil || !t.find() {
		return false
	}
	for i, hd := range t.hosts {
		if h.flight.acquire(h.life.ctx, hd, t.sizes[i], patience{}) != nil {
			for k := range i {
				h.flight.release(t.hosts[k], t.sizes[k])
			}
			return false
		}
	}
	for _, hd := range t.hosts { // in the partitions' order: others that lock several do the same
		hd.mu.Lock()
	}
	changed, ok := t.possible()
	if !ok || changed != nil {
		for i, hd := range t.hosts {
			hd.mu.Unlock()
			h.flight.release(hd, t.sizes[i])
		}
		if changed != nil {
			h.counts.refusals.Add(changed)
			done(nil, changed)
		}
		return changed != nil
	}
	t.append()
	return true
}

// together is one call of AppendTogether.
type together struct {
	h     *Host
	reqs  []AppendRequest
	hosts []*hosted // by partition
	sizes []int64   // of the payloads in each
	queue []*replica.Request
	of    []*hosted // of queue

	mu      sync.Mutex
	results []replica.AppendResult
	err     error
	left    int
	done    func([]replica.AppendResult, error)
}

// find looks the partitions up, and makes what their replicas take.
func (t *together) find() bool {
	parts := make([]ids.PartitionID, 0, len(t.reqs))
	for _, req := range t.reqs {
		if !slices.Contains(parts, req.Partition) {
			parts = append(parts, req.Partition)
		}
	}
	slices.Sort(parts)
	for _, p := range parts {
		hd := t.h.replicas.slot(p)
		if hd == nil {
			return false
		}
		t.hosts = append(t.hosts, hd)
	}
	t.sizes = make([]int64, len(parts))
	wall := t.h.clock.arrival()
	for i := range t.reqs {
		req := &t.reqs[i]
		b := req.Batch
		if checkBatch(req, t.h.cfg.MaxBatchBytes) != nil || b.ProducerId != 0 || req.Claims != nil || req.Transaction != 0 {
			return false
		}
		at, _ := slices.BinarySearch(parts, req.Partition)
		t.sizes[at] += int64(len(b.Payload))
		t.of = append(t.of, t.hosts[at])
		t.queue = append(t.queue, &replica.Request{
			Header: logformat.Header{
				Stream: req.Stream, Count: b.Count, Compression: b.Compression,
				Uncompressed: b.UncompressedBytes, PayloadLen: uint32(len(b.Payload)), PayloadCRC: b.Crc32C,
			},
			Payload: b.Payload, WriterSchema: b.Schema, SeenTick: req.SeenTick, UnchangedSince: req.UnchangedSince, Keys: req.Keys, ArrivalMicros: wall, Width: b.Width,
			Done: t.h.counts.counted(Log{req.Partition, req.Stream}, len(b.Payload), func(res replica.AppendResult, err error) { t.answered(i, res, err) }),
		})
		if req.Kafka && t.queue[i].UseRecordBatch(0) != nil {
			return false
		}
	}
	return true
}

// possible tells whether all replicas take all batches now, at one tick. changed is the error when keys have changed.
func (t *together) possible() (changed error, ok bool) {
	tick := t.hosts[0].r.Sequencer().UnreplicatedTick()
	for _, hd := range t.hosts {
		if hd.r.Removed() || t.h.life.stopped.Load() || tick == 0 || hd.r.Sequencer().UnreplicatedTick() != tick {
			return nil, false
		}
	}
	for i, q := range t.queue {
		if ok, changed := t.of[i].r.Sequencer().CheckTogether(q); !ok {
			return changed, changed != nil
		}
	}
	return nil, true
}

// append gives the batches their places. The replicas are locked; it unlocks them.
func (t *together) append() {
	h, now := t.h, t.h.clock.uptime()
	h.counts.pending.Add(int64(len(t.queue)))
	for i, q := range t.queue {
		t.of[i].r.Sequencer().AppendTogether(now, q)
		h.counts.appends.Add(1)
		h.counts.appendBytes.Add(int64(t.reqs[i].Batch.UncompressedBytes))
		if h.cfg.Links.Observer != nil {
			h.cfg.Links.Observer.Received(q.Stream, int64(t.reqs[i].Batch.UncompressedBytes))
		}
	}
	h.writer.enqueueTogether(t.hosts)
	var out outcome
	for _, hd := range t.hosts {
		hd.settle(&out)
		hd.mu.Unlock()
	}
	h.finish(&out)
}

// answered takes what has become of a batch.
func (t *together) answered(i int, res replica.AppendResult, err error) {
	t.mu.Lock()
	t.results[i] = res
	if err != nil && t.err == nil {
		t.err = fault.Wrap(fault.Unavailable, err, "it is unknown whether the batches were appended").WithReason("OUTCOME_UNKNOWN")
	}
	t.left--
	last := t.left == 0
	t.mu.Unlock()
	if !last {
		return
	}
	if t.err != nil {
		t.done(nil, t.err)
		return
	}
	t.done(t.results, nil)
}
