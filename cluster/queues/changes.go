package queues

import (
	"bytes"
	"context"
	"time"

	"github.com/millrace/millrace/cluster/peers"
	"github.com/millrace/millrace/cluster/queues/ledger"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql/define"
)

// A queue on a view has one shard that reads the view's changes. Its redriven shards read dead letters, and get the changes from that shard.

func (r *reader) readsChanges() bool { return r.queue.stream.ForQueue && !r.id.Redriven }

func (r *reader) followsChanges() bool { return r.queue.optionsOf(r.id).Follows }

// parseChange returns the operation of a change stream's record, and a hash of the row. The row's members follow the three own columns.
func parseChange(value []byte) (ledger.Op, uint64, error) {
	op, isChange := bytes.CutPrefix(value, []byte(`{"`+define.ChangelogOp+`":`))
	_, rest, hasID := bytes.Cut(op, []byte(`"`+define.ChangelogRowID+`":`))
	if !isChange || !hasID {
		return 0, 0, fault.New(fault.Corrupted, "the queue's change stream has an invalid record")
	}
	return ledger.Op(op[0] - '0'), logformat.KeyHash(bytes.TrimLeft(rest, "0123456789")), nil
}

// effectOf returns what a record of a change stream means for the queue's jobs. op is the record's own operation.
func (r *reader) effectOf(op ledger.Op, value []byte) (ledger.Op, error) {
	own, _, _ := bytes.Cut(value, []byte(`"`+define.ChangelogRowID+`":`))
	switch def := r.queue.def; {
	case bytes.HasSuffix(own, []byte(define.ChangelogReplaced)):
		return ledger.Replace, nil
	case op == ledger.Insert && def.StartNow:
		_, text, _ := bytes.Cut(own, []byte(`"`+define.ChangelogTime+`":"`))
		at, err := time.Parse(time.RFC3339Nano, string(bytes.TrimSuffix(text, []byte(`",`))))
		if err != nil {
			return op, fault.Wrap(fault.Corrupted, err, "the queue's change stream has an invalid time")
		}
		if uint64(at.UnixMicro()) <= def.CreatedTick { // by itself, the second half of an update adds a row without a job
			return ledger.UpdateTo, nil
		}
	}
	return op, nil
}

// nextChangeStep is nextStep for the jobs of a view. Any later change may withdraw a job, so the ledger needs all of them.
func (r *reader) nextChangeStep(ctx context.Context, l *ledger.Ledger, want int) func() error {
	pos, tracked, size := l.Position(), l.Tracked(), r.spare()
	untracked := tracked < pos.Changed
	if r.followsChanges() {
		untracked = l.Len() > 0 && (untracked || !r.followed)
	}
	// Admitting ahead keeps the backlog exact, but it is not worth the memory that the workers of other queues need.
	needed := l.Ready() < want && !untracked
	if needed {
		size = max(size, min(r.room(), max(want-l.Ready(), r.stride)))
	}
	switch {
	case pos.Indexed < r.limit:
		return r.indexStep(l)
	// An admission below the tracked offset costs a pass over the rest of the log, so it waits until it can double the window.
	case pos.Admitted < pos.Indexed && size > 0 && (needed || tracked <= pos.Admitted || size >= l.Len()):
		return r.admitStep(pos, min(size, stepRecords))
	case !untracked:
		return nil
	case r.followsChanges():
		return func() error { return r.follow(ctx, tracked) }
	}
	return func() error {
		records, end, err := r.describe(tracked, pos.Changed, stepRecords)
		return r.apply(err, func(l *ledger.Ledger, _ int64) { l.Track(records, end) })
	}
}

// follow passes some changes of the view to the ledger of a redriven shard.
func (r *reader) follow(ctx context.Context, from ids.Offset) error {
	records, next, end, err := r.describeChanges(ctx, from)
	r.followed = r.followed || err == nil
	return r.apply(err, func(l *ledger.Ledger, _ int64) { l.Follow(records, next, end) })
}

// describeChanges is describe for the changes of the view in a redriven shard. It also returns their end.
func (r *reader) describeChanges(ctx context.Context, from ids.Offset) (records []ledger.Record, next, end ids.Offset, err error) {
	resp, err := r.fetchChanges(ctx, from, stepRecords)
	if err != nil {
		return nil, 0, 0, err
	}
	records = make([]ledger.Record, len(resp.Records))
	for i, m := range resp.Records {
		c := &records[i]
		c.Offset, c.Arrival, c.Bytes = ids.Offset(m.Offset), m.ArrivalUs, uint32(len(m.Key)+len(m.Value))
		if c.Op, c.Row, err = parseChange(m.Value); err == nil {
			c.Op, err = r.effectOf(c.Op, m.Value)
		}
		if err != nil {
			return nil, 0, 0, err
		}
	}
	return records, ids.Offset(resp.Next), ids.Offset(resp.End), nil
}

// withUpdates replaces the records of redriven jobs whose rows have changed. It drops a job if that change has been deleted.
func (r *reader) withUpdates(ctx context.Context, jobs []Job) ([]Job, error) {
	out := jobs[:0]
	for _, j := range jobs {
		if j.update != 0 {
			resp, err := r.fetchChanges(ctx, j.update, 1)
			if err != nil {
				return nil, err
			}
			if len(resp.Records) == 0 || ids.Offset(resp.Records[0].Offset) != j.update {
				r.update(func(l *ledger.Ledger, now int64) { l.Drop(now, j.Offset) })
				continue
			}
			first := j.Record.Offset - j.Record.updates
			j.Record = recordOf(resp.Records[0])
			j.Record.updates = j.Record.Offset - first
		}
		out = append(out, j)
	}
	return out, nil
}

func (r *reader) fetchChanges(ctx context.Context, from ids.Offset, limit uint32) (*internalv1.QueueChangesResponse, error) {
	s := r.store.svc
	l := s.layout()
	at, err := l.place(ShardID{Queue: r.id.Queue})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	req := &internalv1.QueueChangesRequest{Queue: r.id.Queue, From: uint64(from), MaxRecords: limit}
	return peers.Call(ctx, s.Peers, primaryOf(l.catalog, at.partition), req, server{svc: s}.ReadChanges, internalv1.NewQueuesClient, internalv1.QueuesClient.ReadChanges)
}

// readChanges answers fetchChanges. The records have about ReceiveBytes at most.
func (r *reader) readChanges(from ids.Offset, limit int) (*internalv1.QueueChangesResponse, error) {
	if err := r.locate(); err != nil {
		return nil, err
	}
	resp, size := &internalv1.QueueChangesResponse{End: uint64(r.limit)}, 0
	next, err := r.each(min(from, r.limit), r.limit, func(_ ids.Offset, rec *Record) (bool, error) {
		var memory []byte
		own := rec.detached(&memory)
		resp.Records, size = append(resp.Records, own.message()), size+rec.size()
		return len(resp.Records) < limit && size < ReceiveBytes, nil
	})
	resp.Next = uint64(next)
	return resp, err
}
