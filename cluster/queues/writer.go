package queues

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record/formats"
)

// batchBytes is the size at which a batch of the state log is complete. The limits of a ledger keep one entry below 7 MiB.
const batchBytes = 1 << 20

// flush is one write of all changes of a store.
type flush struct {
	store *store
	done  chan struct{}
	tick  ids.Tick // of the write, once it is done
}

func (st *store) newFlush() *flush { return &flush{store: st, done: make(chan struct{})} }

// Pending is a change that may not be durable yet.
type Pending struct{ flush *flush }

// Start begins to store the change. Changes that are started together share an fsync.
func (p Pending) Start() { p.flush.store.write.notify() }

// Wait returns when all in-sync replicas have the change. After an error, the next primary may or may not have it.
func (p Pending) Wait(ctx context.Context) error {
	f := p.flush
	select {
	case <-f.done:
		return nil
	default:
	}
	p.Start()
	select {
	case <-f.done:
		return nil
	case <-f.store.ctx.Done():
		return errMoved(f.store.partition)
	case <-ctx.Done():
		return fault.Wrap(fault.Unavailable, ctx.Err(), "partition %d did not store the state of its queues in time", f.store.partition)
	}
}

// writeLoop stores the changes whenever a caller waits for them. It shortens the log by writing all ledgers and deleting the earlier entries.
func (st *store) writeLoop() error {
	end, err := st.svc.Logs.End(st.partition, st.log)
	for size, limit := end.Bytes, st.svc.LogBytes; err == nil; {
		select {
		case <-st.write:
		case <-st.ctx.Done():
			return errMoved(st.partition)
		}
		all := size > limit
		f, entries, needed := st.takeChanges(all)
		var written int64
		if written, err = st.appendEntries(entries); err != nil {
			break
		}
		f.tick = st.tick
		close(f.done)
		if size += written; all {
			size, limit = written, max(st.svc.LogBytes, 3*written)
			if _, err = st.svc.Logs.TrimTo(st.ctx, st.partition, st.log, needed); fault.HasReason(err, replica.ReasonInUse) {
				err = nil // an aborted transaction is still open, and the next round trims it
			}
		}
	}
	return err
}

// takeChanges returns the entries for the pending flush. With all, they replace the log below needed.
func (st *store) takeChanges(all bool) (f *flush, entries []*internalv1.QueueEntry, needed ids.Offset) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if all {
		for id := range st.ledgers {
			st.changed[id] = true
		}
	}
	for id := range st.changed {
		if l := st.ledgers[id]; l != nil {
			e := l.Changes(all)
			e.Shard, e.Writer = id.message(), uint64(st.since)
			entries = append(entries, e)
		}
	}
	clear(st.changed)
	f, st.pending, needed = st.pending, st.newFlush(), st.end
	for p := range st.pins { // the entries still have these jobs, so the transactions that finish them must stay
		needed = min(needed, p.from)
	}
	return f, entries, needed
}

func (st *store) appendEntries(entries []*internalv1.QueueEntry) (written int64, err error) {
	var b formats.BatchBuilder
	for i, e := range entries {
		value, err := proto.Marshal(e)
		if err != nil {
			return 0, err
		}
		if b.Add(nil, false, value); b.Bytes() < batchBytes && i < len(entries)-1 {
			continue
		}
		if err := st.append(b.Batch(0)); err != nil {
			return 0, err
		}
		written, b = written+int64(b.Bytes()), formats.BatchBuilder{}
	}
	return written, nil
}

// append repeats an append until it succeeds or the primary has changed. Storing a batch twice in a row changes nothing.
func (st *store) append(batch *millracev1.Batch) error {
	return retry.Do(st.ctx, retry.Promptly, func(int) (bool, error) {
		var res replica.AppendResult
		answer := make(chan error, 1)
		// Finished jobs let retention free space, so the append is urgent: it must pass a nearly full disk.
		req := partition.AppendRequest{Partition: st.partition, Stream: st.log, Batch: batch, Urgent: true, Checked: true}
		st.svc.Logs.Append(req, func(r replica.AppendResult, err error) {
			res = r
			answer <- err
		})
		err := <-answer
		if !st.isPrimary() {
			return false, errMoved(st.partition)
		}
		st.mu.Lock()
		defer st.mu.Unlock()
		st.end, st.tick = max(st.end, res.BaseOffset+ids.Offset(res.Count)), max(st.tick, res.Tick)
		return fault.Retryable(err), err
	})
}
