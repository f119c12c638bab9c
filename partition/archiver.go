package partition

import (
	"context"
	"sync/atomic"

	"golang.org/x/time/rate"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/storage"
)

// archiver implements tiering.Host. It describes the segments that the Tier uploads, appends their entries to the segment logs, and reports
// when eviction must wait. The state of tiered storage is in the Tier and the replicas, so it has no lock.
type archiver struct {
	clock     *hostClock
	links     *Links
	copyLimit *rate.Limiter
	pending   *atomic.Int64 // the host's count of uncommitted appends, which Host.finish decrements

	rebuilt  *rebuiltCache
	reader   *Reader
	files    *Files
	backups  *Backups
	outbound *outbound
}

func (a *archiver) LiveLowWater(p ids.PartitionID, s ids.StreamID) ids.Offset {
	if holds := a.links.Holds; holds != nil {
		return holds.LiveLowWater(p, s)
	}
	return ^ids.Offset(0)
}

func (a *archiver) Throttle(ctx context.Context, bytes int) error {
	return awaitCopy(ctx, a.copyLimit, bytes)
}

func (a *archiver) Unseal(snapshot *storage.Snapshot, head *logformat.Header, stub []byte) ([]byte, error) {
	return a.rebuilt.unseal(snapshot, head, stub)
}

func (a *archiver) EvictionPaused() bool { return a.backups.cutPending() }

func (a *archiver) PeerDiskNearlyFull() bool { return a.outbound.short.Load() > 0 }

func (a *archiver) DescribeSegment(ctx context.Context, hd replica.Handle, l *replica.LogState, end ids.Offset, d *internalv1.Segment) (err error) {
	base := ids.Offset(d.Blocks[0].Base)
	if err := a.describeTransactions(l, base, end, d); err != nil {
		return hd.ReportDamage(err)
	}
	d.Summaries, err = a.files.segmentSummaries(ctx, l, base, end)
	return err
}

func (a *archiver) AppendSegment(ctx context.Context, hd replica.Handle, l *replica.LogState, d *internalv1.Segment) error {
	committed := make(chan error, 1)
	err := error(replica.ErrUploadObsolete) // if the replica has been removed
	hd.Update(func(r *replica.Replica) {
		wall := a.clock.arrival()
		if err = r.AppendSegment(a.clock.uptime(), wall, l.Term, l.Stream, d, func(_ replica.AppendResult, err error) { committed <- err }); err == nil {
			a.pending.Add(1)
		}
	})
	if err != nil {
		return err
	}
	select {
	case err := <-committed:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// describeTransactions adds what readers need to know about the transactions in [base, end), because eviction removes that from the log store.
func (a *archiver) describeTransactions(l *replica.LogState, base, end ids.Offset, d *internalv1.Segment) error {
	d.Stable = uint64(end)
	return a.reader.endedFrom(l.Partition, l.Stream, max(base, l.Local), func(marker ids.Offset, t *logformat.EndedTransaction) bool {
		if marker >= end {
			d.Stable = min(d.Stable, uint64(t.First))
			return t.Stable < end
		}
		d.Transactions = append(d.Transactions, &internalv1.SegmentTransaction{
			Producer: t.Producer, First: uint64(t.First), Marker: uint64(marker), Stable: uint64(t.Stable), Commits: t.Commits,
		})
		return true
	})
}
