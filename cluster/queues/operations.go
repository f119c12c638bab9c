package queues

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/peers"
	"github.com/millrace/millrace/cluster/queues/ledger"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// MaxSelected bounds the jobs of one call of Operate.
const MaxSelected = 4096

// Selected is a job of a listing.
type Selected struct {
	Shard ShardID
	ledger.Selection
}

// Selected returns what identifies the job in its current state.
func (j *Job) Selected() Selected {
	return Selected{j.Shard, ledger.Selection{Offset: j.Offset, Attempts: j.Attempt, Revision: j.revision}}
}

// byShard calls fn for each run of jobs of one shard, until it returns false.
func byShard(jobs []Selected, fn func(ShardID, []*internalv1.QueueSelection) bool) {
	for len(jobs) > 0 {
		var run []*internalv1.QueueSelection
		id := jobs[0].Shard
		for ; len(jobs) > 0 && jobs[0].Shard == id; jobs = jobs[1:] {
			j := &jobs[0]
			run = append(run, &internalv1.QueueSelection{Offset: uint64(j.Offset), Attempts: j.Attempts, Revision: j.Revision, DueUs: j.Due})
		}
		if !fn(id, run) {
			return
		}
	}
}

func selectionsOf(messages []*internalv1.QueueSelection) []ledger.Selection {
	out := make([]ledger.Selection, len(messages))
	for i, m := range messages {
		out[i] = ledger.Selection{Offset: ids.Offset(m.Offset), Attempts: m.Attempts, Revision: m.Revision, Due: m.DueUs}
	}
	return out
}

// Lease is Receive for up to count of some jobs from ListAvailable. It skips those that are no longer available, and changes no others.
func (s *Service) Lease(ctx context.Context, selected []Selected, count int) (jobs []Job, failure error) {
	l, lease, bytes := s.layout(), newLease(), ReceiveBytes
	byShard(selected, func(id ShardID, run []*internalv1.QueueSelection) bool {
		at, err := l.place(id)
		if err != nil {
			failure = err
			return false
		}
		req := &internalv1.QueueReceiveRequest{
			Queue: id.Queue, Index: l.catalog.State.Index, Lease: lease, MaxJobs: uint32(count - len(jobs)), MaxBytes: uint32(max(bytes, 0)), HasJobs: len(jobs) > 0,
			Shard: id.message(), Selected: run,
		}
		ctx, cancel := context.WithTimeout(ctx, l.queues[id.Queue].receiveTimeout(req.HasJobs))
		defer cancel()
		resp, err := peers.Call(ctx, s.Peers, primaryOf(l.catalog, at.partition), req, server{svc: s}.Receive, internalv1.NewQueuesClient, internalv1.QueuesClient.Receive)
		for _, j := range jobsOf(resp.GetJobs(), lease, resp.GetTick()) {
			jobs, bytes = append(jobs, j), bytes-j.Record.size()
		}
		failure = cmp.Or(failure, err)
		return !resp.GetComplete()
	})
	if len(jobs) > 0 {
		failure = nil
	}
	sortByArrival(jobs)
	return jobs, failure
}

// leaseSelected is Acquire for selected jobs of a local shard.
func (s *Service) leaseSelected(ctx context.Context, id ShardID, selected []ledger.Selection, d *ledger.Demand) ([]Job, error) {
	sh, err := s.shard(id)
	if err != nil {
		return nil, err
	}
	o := &offer{shard: sh}
	err = sh.withFilled(ctx, func(*reader) error {
		o.stored = sh.update(func(l *ledger.Ledger, now int64) {
			o.leased, o.claimedAt = l.Lease(now, d, selected, nil), sh.claimedAt
		})
		return nil
	})
	if err != nil || len(o.leased) == 0 {
		return nil, err
	}
	o.stored.Start()
	return o.deliver(ctx)
}

// Operate applies an operation to at most MaxSelected jobs, which it sorts, and returns the number that it has changed. Those changes are durable,
// also after an error. full reports that it has stopped at a limit of a shard.
func (s *Service) Operate(ctx context.Context, op ledger.Operation, jobs []Selected) (changed int, full bool, err error) {
	slices.SortFunc(jobs, func(a, b Selected) int {
		return cmp.Or(cmp.Compare(a.Shard.Number(), b.Shard.Number()), cmp.Compare(a.Offset, b.Offset))
	})
	jobs = slices.CompactFunc(jobs, func(a, b Selected) bool { return a.Shard == b.Shard && a.Offset == b.Offset })
	byShard(jobs, func(id ShardID, run []*internalv1.QueueSelection) bool {
		req := &internalv1.QueueOperateRequest{Shard: id.message(), Index: s.Applied.State().Index, Operation: uint32(op), Jobs: run}
		resp, repeated, failure := callPrimary(ctx, s, id, s.Timeout, req, server{svc: s}.Operate, internalv1.QueuesClient.Operate)
		changed, full, err = changed+int(resp.GetChanged()), resp.GetFull(), failure
		// A repeated request skips the jobs that the first one has changed, so its count would be too low.
		if transient(err) || err == nil && repeated && int(resp.Changed) < len(run) {
			err = fault.New(fault.Unavailable, "partition %d of the queue was unavailable, and it is unknown which of its jobs were changed; repeat the statement", id.Partition).
				WithReason("OUTCOME_UNKNOWN")
		}
		return err == nil && !full
	})
	return changed, full, err
}

// operate answers Operate for a local shard.
func (sh *shard) operate(ctx context.Context, op ledger.Operation, selected []ledger.Selection) (*internalv1.QueueOperateResponse, error) {
	resp := &internalv1.QueueOperateResponse{}
	var stored Pending
	err := sh.withFilled(ctx, func(r *reader) error {
		records := make(map[ids.Offset]*ledger.Record, len(selected))
		for _, s := range selected {
			// The dead letters below redriveEnd have been redriven, and the others are not jobs unless they have an entry.
			if op == ledger.Redrive && s.Offset < r.redriveEnd || op != ledger.Redrive && s.Offset >= r.limit {
				continue
			}
			found, _, err := r.describe(s.Offset, s.Offset+1, 1)
			if err != nil {
				return err
			}
			if len(found) > 0 {
				records[s.Offset] = &found[0]
			}
		}
		stored = sh.update(func(l *ledger.Ledger, now int64) {
			changed, full := l.Operate(now, op, selected, records, sh.room())
			if resp.Changed, resp.Full = uint32(changed), full; op == ledger.Redrive && changed > 0 {
				sh.held = min(sh.held, selected[0].Offset)
			}
		})
		return nil
	})
	if err != nil {
		return nil, err
	}
	return resp, stored.Wait(ctx)
}

// receiveTimeout bounds a request for jobs. With hasJobs, the leases of those are running.
func (q *queue) receiveTimeout(hasJobs bool) time.Duration {
	if hasJobs {
		return min(nodeTimeout, time.Duration(q.options.LockTimeout)*time.Microsecond/4)
	}
	return nodeTimeout
}
