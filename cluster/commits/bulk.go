package commits

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/internaltable"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
)

const (
	// bulkHeartbeat is how often a bulk transaction shows the partitions that it is alive. They abort a transaction after 30 idle seconds.
	bulkHeartbeat = 5 * time.Second
	// bulkPatience is how long a bulk transaction retries one request, including one wait for a table's lock.
	bulkPatience = 20 * time.Second
)

// Bulk is a transaction whose writes need not fit in memory. It holds exclusive locks on its tables, so its writes are unconditional. Each key
// may be written only once. The methods must not be called concurrently, and End must be called last.
type Bulk struct {
	srv        *Server
	id         uint64
	lockLog    ids.StreamID                         // holds the transaction open in every partition
	partitions []ids.PartitionID                    // of the tables, in ascending order
	last       map[logPlace]*internalv1.CommitBatch // not sent yet, because the last batch in a log must prepare it
	stop       func()                               // ends the heartbeats, and waits for that
	decided    bool
}

// BeginBulk locks tables, by their logs, in all their partitions. A tick that is issued afterwards includes every change that precedes the transaction.
// It fails with replica.ReasonTableBusy if other transactions keep a table for bulkPatience.
func (s *Server) BeginBulk(ctx context.Context, tables []ids.StreamID) (*Bulk, error) {
	log, err := s.ownLog(ctx, internaltable.Claims)
	if err != nil {
		return nil, err
	}
	partitions, width := lockedPartitions(s.State(), tables)
	b := &Bulk{
		srv: s, id: logformat.BulkID(rand.Uint64()), lockLog: log, partitions: partitions,
		last: map[logPlace]*internalv1.CommitBatch{}, stop: func() {},
	}
	// The partitions are locked in order, so that two bulk transactions cannot deadlock.
	for _, batch := range b.emptyBatches() {
		batch.Batch.Width = width
		for _, table := range tables {
			batch.Ends = append(batch.Ends, uint64(table))
		}
		if _, err := b.send(ctx, []*internalv1.CommitBatch{batch}); err != nil {
			b.End()
			return nil, err
		}
	}
	beating, cancel := context.WithCancel(ctx)
	var heart sync.WaitGroup
	heart.Go(func() {
		for retry.Pause(beating, bulkHeartbeat) == nil {
			_, _ = b.send(beating, b.emptyBatches()) // Commit notices a lost lock
		}
	})
	b.stop = func() {
		cancel()
		heart.Wait()
	}
	return b, nil
}

// lockedPartitions returns the cluster's partitions that store some tables, in ascending order, and their catalog.LockedWidth.
func lockedPartitions(st *internalv1.ClusterState, tables []ids.StreamID) (parts []ids.PartitionID, width uint32) {
	defs := make([]*internalv1.StreamDef, len(tables))
	for k, table := range tables {
		defs[k] = catalog.StreamByID(st, uint64(table))
		layout := catalog.Layout(st, defs[k].GetStream())
		for i := range layout.Partitions {
			p, _ := layout.Place(i)
			parts = append(parts, p)
		}
	}
	slices.Sort(parts)
	return slices.Compact(parts), catalog.LockedWidth(defs, uint32(catalog.OriginalPartitions(st)))
}

// emptyBatches returns an empty batch for each partition.
func (b *Bulk) emptyBatches() []*internalv1.CommitBatch {
	out := make([]*internalv1.CommitBatch, len(b.partitions))
	for i, p := range b.partitions {
		out[i] = &internalv1.CommitBatch{Partition: uint32(p), Log: uint64(b.lockLog), Batch: emptyBatch(p)}
	}
	return out
}

// Write appends batches to the locked tables. Conditions and claims are ignored.
func (b *Bulk) Write(ctx context.Context, writes []Write) error {
	var ready []*internalv1.CommitBatch
	for _, w := range writes {
		at := logPlace{w.Partition, w.Log}
		for _, batch := range w.Batches {
			if held := b.last[at]; held != nil {
				ready = append(ready, held)
			}
			b.last[at] = &internalv1.CommitBatch{Partition: uint32(w.Partition), Log: uint64(w.Log), Batch: batch.Batch}
		}
	}
	_, err := b.send(ctx, ready)
	return err
}

// send appends batches, and resends them after transient errors. A duplicate is harmless, because it repeats the final value of its keys.
func (b *Bulk) send(ctx context.Context, batches []*internalv1.CommitBatch) (*attempt, error) {
	patient, cancel := context.WithTimeout(ctx, bulkPatience)
	defer cancel()
	pieces := make([]piece, len(batches))
	for i, msg := range batches {
		pieces[i] = piece{at: i, msg: msg}
	}
	busy := false
	return retry.Call(patient, betweenTries, func(int) (*attempt, bool, error) {
		t := &attempt{srv: b.srv, id: b.id, bases: [][]ids.Offset{make([]ids.Offset, len(pieces))}, partitions: map[ids.PartitionID]ids.Epoch{}}
		err := t.write(patient, pieces)
		switch {
		case err == nil:
			return t, false, nil
		case fault.HasReason(err, replica.ReasonEnded):
			return nil, false, errBulkAborted()
		case ctx.Err() != nil || fault.HasReason(err, storage.ReasonDiskFull) || !transient(err) && patient.Err() == nil:
			return nil, false, err
		}
		if busy = fault.HasReason(err, replica.ReasonTableBusy) || busy && patient.Err() != nil; busy {
			return nil, true, fault.Wrap(fault.Unavailable, err, "the table is locked, and nothing was changed").WithReason(replica.ReasonTableBusy)
		}
		return nil, true, fault.Wrap(fault.Unavailable, err, "the table is unavailable, and nothing was changed")
	})
}

// ReasonAborted is the reason of the error for a transaction that the cluster has aborted. Nothing was changed, and it can be run again.
const ReasonAborted = "TRANSACTION_ABORTED"

func errBulkAborted() error {
	return fault.New(fault.Unavailable, "the statement was aborted because a partition moved or stalled, and nothing was changed; retry").WithReason(ReasonAborted)
}

// Commit makes all writes take effect at one tick, which is a multiple of step. checked is a tick at which the caller has found the tables
// unaltered, and not locked by a session. The errors are those of Server.Commit.
func (b *Bulk) Commit(ctx context.Context, step, checked ids.Tick) (ids.Tick, error) {
	b.stop()
	// The limit on a transaction's age protects against an abort that has been forgotten. Here each partition confirms that it has seen none.
	begun := b.srv.Newest()
	batches := slices.AppendSeq(b.emptyBatches(), maps.Values(b.last))
	for _, batch := range batches {
		batch.Prepares, batch.ReadTick = true, uint64(checked)
	}
	t, err := b.send(ctx, batches)
	if err != nil {
		return 0, err
	}
	if t.tick%step != 0 { // issued by the previous release
		return 0, errBulkAborted()
	}
	b.decided = true
	ctx, cancel := context.WithTimeout(ctx, bulkPatience)
	defer cancel()
	d, err := b.srv.decide(ctx, &internalv1.CommitDecideRequest{Transaction: b.id, Tick: uint64(t.tick), Partitions: t.members(), BegunTick: uint64(begun)})
	switch {
	case err != nil:
		return 0, fault.Wrap(fault.Unavailable, err, "it is unknown whether the transaction was committed").WithReason("OUTCOME_UNKNOWN")
	case d.Tick == 0:
		b.decided = false
		return 0, errBulkAborted()
	}
	return ids.Tick(d.Tick), nil
}

// End aborts the transaction, unless Commit has submitted it for a decision.
func (b *Bulk) End() {
	b.stop()
	if b.decided {
		return
	}
	req := &internalv1.CommitEndRequest{Transaction: b.id}
	for _, p := range b.partitions {
		req.Partitions = append(req.Partitions, &internalv1.CommitPartition{Partition: uint32(p)})
	}
	b.srv.end(req, endWithin)
}
