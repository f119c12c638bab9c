package txn

import (
	"cmp"
	"context"
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/commits"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition/replica"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/storage"
)

// commitSet is everything that a transaction commits.
type commitSet struct {
	*commits.Set
	en *Engine
	// claims are the facts that the changes rely on or break; see claims.go.
	claims []commits.Claim
	// finished acknowledges jobs. Only the commit protocol validates their receipts.
	finished []commits.Write
}

func (en *Engine) newCommitSet() *commitSet {
	return &commitSet{Set: commits.NewSet(en.catalog, en.appender), en: en}
}

func (c *commitSet) addRows(table *millracev1.Stream, since ids.Tick, rows []keyValue) error {
	for _, r := range rows {
		if err := c.AddRow(table, since, r.key, r.value); err != nil {
			return err
		}
	}
	return nil
}

func sortedKeys[K cmp.Ordered, V any](m map[K]V) []K {
	out := make([]K, 0, len(m))
	for k := range m {
		out = append(out, k)
	}
	slices.Sort(out)
	return out
}

// apply commits a set of changes at one tick in all logs, or in none, and returns the tick. The errors are those of commits.Server.Commit.
func (wr *Writer) apply(ctx context.Context, set *commitSet) (ids.Tick, error) {
	writes, size := slices.Insert(set.Writes(), 0, set.finished...), 0
	for _, w := range writes {
		for _, b := range w.Batches {
			size += len(b.Payload)
		}
	}
	wr.engine.quotas.Charge(wr.auth.Login.Role, int64(size))
	switch {
	case len(writes) == 0:
		return 0, nil
	case len(writes) == 1 && len(writes[0].Batches) == 1 && writes[0].Batches[0].Claims == nil && len(set.claims)+len(set.finished) == 0:
		return wr.send(ctx, set.Stream(0), writes[0]) // a single batch is atomic without a commit protocol
	}
	res, err := wr.engine.committer.Commit(ctx, wr.reader.Seen, writes, set.claims...)
	return res.Tick, err
}

// applyPlaced commits the set that fill produces. If a log has been widened meanwhile, it fills a new set, which places the records again.
func (wr *Writer) applyPlaced(ctx context.Context, fill func(*commitSet) error) (ids.Tick, error) {
	return retry.Call(ctx, retry.Promptly, func(int) (ids.Tick, bool, error) {
		set := wr.engine.newCommitSet()
		if err := fill(set); err != nil {
			return 0, false, err
		}
		tick, err := wr.apply(ctx, set)
		return tick, staleWidth(err), err
	})
}

// staleWidth reports whether nothing was written because this node placed the records by an outdated width.
func staleWidth(err error) bool { return fault.HasReason(err, catalog.ReasonStaleWidth) }

// send appends one batch, and resends it until its outcome is known.
func (wr *Writer) send(ctx context.Context, stream *millracev1.Stream, w commits.Write) (ids.Tick, error) {
	writer := wr.engine.tables.writer(ids.StreamID(stream.Id))
	batch := w.Batches[0].Batch
	p := ids.PartitionID(batch.Partition)
	lane := writer.borrow(p)
	batch.ProducerId, batch.Sequence = lane.id, lane.next
	return retry.Call(ctx, retry.Promptly, func(attempt int) (ids.Tick, bool, error) {
		appended, err := wr.sendOnce(ctx, stream, w)
		switch {
		case err == nil:
			lane.next++
			writer.release(p, lane)
			return ids.Tick(appended.Tick), false, nil
		case fault.HasReason(err, replica.ReasonChanged), staleWidth(err):
			writer.release(p, lane)
			return 0, false, err
		case attempt == 1 && fault.HasReason(err, storage.ReasonDiskFull): // it was rejected, and the disk may stay full for hours
			writer.release(p, lane)
			return 0, false, err
		case !fault.Retryable(err):
			return 0, false, err
		}
		return 0, true, fault.Wrap(fault.Unavailable, err, "%q: it is unknown whether partition %d committed the change", stream.Name, p).WithReason("OUTCOME_UNKNOWN")
	})
}

func (wr *Writer) sendOnce(ctx context.Context, stream *millracev1.Stream, w commits.Write) (*millracev1.Appended, error) {
	type answer struct {
		appended *millracev1.Appended
		err      error
	}
	got := make(chan answer, 1)
	wr.engine.appender.Send(ctx, stream, w, wr.reader.Seen, func(a *millracev1.Appended, err error) { got <- answer{a, err} })
	select {
	case a := <-got:
		return a.appended, a.err
	case <-ctx.Done():
		return nil, fault.Wrap(fault.Unavailable, ctx.Err(), "append to partition %d", w.Batches[0].Partition)
	}
}
