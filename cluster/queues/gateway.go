package queues

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"github.com/millrace/millrace/cluster/peers"
	"github.com/millrace/millrace/cluster/queues/ledger"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

const (
	// ReceiveBytes bounds the records of one Receive, apart from the first.
	ReceiveBytes = 2 << 20
	// nodeTimeout bounds one request to a node, so that an unresponsive node does not hide the jobs of the others.
	nodeTimeout = 3 * time.Second
)

// Receive leases up to count available jobs of a queue from any node, and returns the oldest first. It fails only if it has no job, and some
// partition stays unavailable.
func (s *Service) Receive(ctx context.Context, queue uint64, count int) ([]Job, error) {
	ctx, cancel := retry.WithinDeadline(ctx, s.Timeout)
	defer cancel()
	return retry.Call(ctx, retry.Promptly, func(int) ([]Job, bool, error) {
		jobs, err := s.receiveOnce(ctx, queue, count)
		if len(jobs) == 0 {
			return nil, transient(err), err
		}
		sortByArrival(jobs)
		return jobs, false, nil
	})
}

func sortByArrival(jobs []Job) {
	slices.SortStableFunc(jobs, func(a, b Job) int { return cmp.Compare(a.Record.Arrival, b.Record.Arrival) })
}

func transient(err error) bool { return fault.Retryable(err) || fault.KindOf(err) == fault.Deadline }

// receiveOnce asks the nodes one after the other, because a node leases all the jobs that it returns. Each call starts with a random node.
func (s *Service) receiveOnce(ctx context.Context, queue uint64, count int) (jobs []Job, failure error) {
	l := s.layout()
	q, err := l.queue(queue)
	if err != nil {
		return nil, err
	}
	lease, bytes, first := newLease(), ReceiveBytes, rand.Uint64N(uint64(len(q.nodes)))
	for i := range uint64(len(q.nodes)) {
		req := &internalv1.QueueReceiveRequest{
			Queue: queue, Index: l.catalog.State.Index, Lease: lease, MaxJobs: uint32(count - len(jobs)), MaxBytes: uint32(max(bytes, 0)), HasJobs: len(jobs) > 0,
		}
		ctx, cancel := context.WithTimeout(ctx, q.receiveTimeout(req.HasJobs))
		resp, err := peers.Call(ctx, s.Peers, q.nodes[(first+i)%uint64(len(q.nodes))], req, server{svc: s}.Receive, internalv1.NewQueuesClient, internalv1.QueuesClient.Receive)
		cancel()
		failure, jobs = cmp.Or(failure, err), slices.Grow(jobs, len(resp.GetJobs()))
		for _, j := range jobsOf(resp.GetJobs(), lease, resp.GetTick()) {
			jobs, bytes = append(jobs, j), bytes-j.Record.size()
		}
		if resp.GetComplete() && len(jobs) > 0 {
			break
		}
	}
	return jobs, failure
}

// AwaitJobs returns when a queue may have an available job on any node, when ctx ends, or after about a second.
func (s *Service) AwaitJobs(ctx context.Context, queue uint64) {
	q, err := s.layout().queue(queue)
	if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, maxAwait)
	defer cancel()
	var calls sync.WaitGroup
	for _, node := range q.nodes {
		calls.Go(func() {
			if _, err := peers.Call(ctx, s.Peers, node, &internalv1.QueueAwaitRequest{Queue: queue}, server{svc: s}.Await, internalv1.NewQueuesClient, internalv1.QueuesClient.Await); err != nil {
				_ = retry.Pause(ctx, retry.Soon) // the caller's next Receive gets the error
			}
			cancel()
		})
	}
	calls.Wait()
}

// Report applies an outcome to the jobs of some receipts, and returns a tick at which the resulting dead letters are visible. It first checks
// all receipts, so a stale one changes nothing unless it expires during the call.
func (s *Service) Report(ctx context.Context, receipts []Receipt, o ledger.Outcome) (tick ids.Tick, err error) {
	ctx, cancel := retry.WithinDeadline(ctx, s.Timeout)
	defer cancel()
	byShard := leasesByShard(receipts)
	if len(byShard) > 1 && o.Action != ledger.Check {
		if _, err := s.Report(ctx, receipts, ledger.Outcome{Action: ledger.Check}); err != nil {
			return 0, err
		}
	}
	var mu sync.Mutex
	var calls errgroup.Group
	for id, jobs := range byShard {
		req := &internalv1.QueueReport{Shard: id.message(), Action: internalv1.QueueReport_Action(o.Action), Jobs: jobs, Reason: validText(o.Reason[:min(len(o.Reason), maxReason)])}
		if o.Duration >= 0 {
			req.DurationUs = &o.Duration
		}
		calls.Go(func() error {
			resp, err := s.reportToPrimary(ctx, id, req)
			mu.Lock()
			defer mu.Unlock()
			tick = max(tick, ids.Tick(resp.GetTick()))
			return err
		})
	}
	err = calls.Wait()
	return tick, err
}

// reportToPrimary repeats a report until it has an answer. If an earlier attempt has taken effect, the receipt is then stale.
func (s *Service) reportToPrimary(ctx context.Context, id ShardID, req *internalv1.QueueReport) (*internalv1.QueueReportResponse, error) {
	return retry.Call(ctx, retry.Promptly, func(int) (resp *internalv1.QueueReportResponse, _ bool, _ error) {
		l := s.layout()
		at, err := l.place(id)
		if err == nil {
			ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
			defer cancel()
			resp, err = peers.Call(ctx, s.Peers, primaryOf(l.catalog, at.partition), req, server{svc: s}.Report, internalv1.NewQueuesClient, internalv1.QueuesClient.Report)
		}
		return resp, transient(err), err
	})
}

// callPrimary repeats a request to the primary of a shard until it has an answer, for at most a timeout. repeated reports that an attempt has failed.
func callPrimary[Req, Resp any](ctx context.Context, s *Service, id ShardID, timeout time.Duration, req Req, local func(context.Context, Req) (Resp, error),
	remote func(internalv1.QueuesClient, context.Context, Req, ...grpc.CallOption) (Resp, error),
) (resp Resp, repeated bool, err error) {
	ctx, cancel := retry.WithinDeadline(ctx, timeout)
	defer cancel()
	resp, err = retry.Call(ctx, retry.Promptly, func(int) (resp Resp, _ bool, _ error) {
		l := s.layout()
		at, err := l.place(id)
		if err == nil {
			resp, err = peers.Call(ctx, s.Peers, primaryOf(l.catalog, at.partition), req, local, internalv1.NewQueuesClient, remote)
			repeated = repeated || err != nil
		}
		return resp, transient(err), err
	})
	return resp, repeated, err
}
