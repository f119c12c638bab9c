package queues

import (
	"context"
	"math/rand/v2"
	"slices"

	"github.com/millrace/millrace/cluster/queues/ledger"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/offsets"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// A listing reads one shard after the other, in pages by offset. It keeps no state between two pages, so it is not a snapshot.

// availablePage is the number of jobs in a page of ListAvailable. A worker usually needs only the first page.
const availablePage = 256

// List passes the unfinished jobs of a queue to emit, in pages. If id is not empty, it may leave out the jobs with other IDs.
func (s *Service) List(ctx context.Context, queue uint64, id string, emit func(jobs []Job, now int64) error) error {
	q, err := s.layout().queue(queue)
	if err != nil {
		return err
	}
	partition, offset, valid := parseJobID(queue, id)
	for _, shard := range q.shards {
		req := &internalv1.QueueListRequest{Shard: shard.message(), MaxJobs: stepRecords}
		single := id != "" && !shard.Redriven
		if id != "" && !valid || single && shard.Partition != partition {
			continue
		}
		if single {
			req.From, req.MaxJobs = uint64(offset), 1
		}
		err := s.eachPage(ctx, req, func(jobs []Job, resp *internalv1.QueueListResponse) (bool, error) {
			return !single, emit(jobs, resp.NowUs)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// ListAvailable passes the jobs that a worker could lease to visit, in pages, until it returns false. It skips the shards that fail, and returns one
// of their errors. full reports that some shard has further jobs, which wait until those have finished.
func (s *Service) ListAvailable(ctx context.Context, queue uint64, visit func([]Job) (more bool)) (full bool, failure error) {
	q, err := s.layout().queue(queue)
	if err != nil {
		return false, err
	}
	first, more := rand.IntN(len(q.shards)), true
	for i := 0; i < len(q.shards) && more; i++ {
		seen, admitted := map[ids.Offset]bool{}, true
		// A delayed job that enters the window during the first pass may have a lower offset than the current page.
		for pass := 0; pass < 2 && more && admitted; pass++ {
			req := &internalv1.QueueListRequest{Shard: q.shards[(first+i)%len(q.shards)].message(), MaxJobs: availablePage, Available: true}
			admitted = false
			err := s.eachPage(ctx, req, func(jobs []Job, resp *internalv1.QueueListResponse) (bool, error) {
				admitted, full = admitted || resp.Admitted && req.From > 0, full || resp.Full
				jobs = slices.DeleteFunc(jobs, func(j Job) bool { return seen[j.Offset] })
				for k := 0; k < len(jobs) && len(seen) < 2*ledger.MaxJobs; k++ {
					seen[jobs[k].Offset] = true
				}
				more = len(jobs) == 0 || visit(jobs)
				return more, nil
			})
			if err != nil {
				failure = err
				break
			}
		}
	}
	return full, failure
}

// Redriven returns the offsets of the dead letters of a queue that have been redriven, by partition of its dead-letter stream.
func (s *Service) Redriven(ctx context.Context, queue uint64) (map[uint32]offsets.Set, error) {
	q, err := s.layout().queue(queue)
	if err != nil {
		return nil, err
	}
	out := map[uint32]offsets.Set{}
	for _, shard := range q.shards {
		if !shard.Redriven {
			continue
		}
		req := &internalv1.QueueListRequest{Shard: shard.message(), MaxJobs: 1, Redriven: true}
		err := s.eachPage(ctx, req, func(_ []Job, resp *internalv1.QueueListResponse) (_ bool, err error) {
			out[shard.Partition], err = offsets.Decode(resp.Redriven)
			return false, err
		})
		if err != nil {
			return nil, err
		}
	}
	return out, nil
}

// redriven answers Redriven for a local shard.
func (sh *shard) redriven(ctx context.Context) (*internalv1.QueueListResponse, error) {
	var all offsets.Builder
	err := sh.withFilled(ctx, func(r *reader) error {
		if r.redriveEnd > 0 {
			all.Add(0, r.redriveEnd)
		}
		r.update(func(l *ledger.Ledger, _ int64) {
			for _, selected := range l.Excluded() {
				all.Add(selected.From, selected.To)
			}
		})
		return nil
	})
	return &internalv1.QueueListResponse{Redriven: all.Set().Encode()}, err
}

func (s *Service) eachPage(ctx context.Context, req *internalv1.QueueListRequest, visit func([]Job, *internalv1.QueueListResponse) (bool, error)) error {
	timeout := s.Timeout
	if req.Available { // an unresponsive node must not hide the jobs of the others
		timeout = nodeTimeout
	}
	for {
		req.Index = s.Applied.State().Index
		resp, _, err := callPrimary(ctx, s, shardIDOf(req.Shard), timeout, req, server{svc: s}.List, internalv1.QueuesClient.List)
		if err != nil {
			return err
		}
		if more, err := visit(jobsOf(resp.Jobs, 0, 0), resp); !more || err != nil || resp.Next == 0 {
			return err
		}
		req.From = resp.Next
	}
}

// withFilled calls fn with the shard's reader, once the window reflects all changes of a view.
func (sh *shard) withFilled(ctx context.Context, fn func(*reader) error) (err error) {
	for done := false; !done && err == nil; {
		err = sh.withReader(ctx, func(r *reader) (err error) {
			if done, err = r.fill(ctx, 1); done {
				return fn(r)
			}
			return err
		})
	}
	return err
}

// list returns one page. It reads with a reader of its own, so that the workers need not wait for it.
func (sh *shard) list(ctx context.Context, req *internalv1.QueueListRequest) (*internalv1.QueueListResponse, error) {
	own := &reader{shard: sh}
	defer own.cache(nil)
	err := sh.withFilled(ctx, func(r *reader) error {
		own.queue, own.start, own.limit = r.queue, r.start, r.limit
		return nil
	})
	if err != nil {
		return nil, err
	}
	resp, from, limit := &internalv1.QueueListResponse{NowUs: sh.store.svc.Logs.TimeReached()}, ids.Offset(req.From), int(min(req.MaxJobs, stepRecords))
	var jobs []ledger.Delivery
	var next ids.Offset
	if req.Available {
		jobs, next, err = own.available(ctx, from, limit, resp)
	} else {
		jobs, next, err = own.unfinished(ctx, from, limit)
	}
	if err != nil {
		return nil, err
	}
	ledger.SortByOffset(jobs)
	for i, bytes := 0, 0; i < len(jobs); i++ {
		if bytes += int(jobs[i].Bytes); i > 0 && (i >= limit || bytes > ReceiveBytes) {
			jobs, next = jobs[:i], jobs[i].Offset
		}
	}
	loaded, err := own.load(ctx, jobs)
	resp.Jobs, resp.Next = deliveriesOf(loaded), uint64(next)
	return resp, err
}

// available returns the available jobs from an offset on, and where to continue. If there are none, it admits more.
func (r *reader) available(ctx context.Context, from ids.Offset, want int, resp *internalv1.QueueListResponse) (jobs []ledger.Delivery, next ids.Offset, err error) {
	var ready int
	if r.update(func(l *ledger.Ledger, _ int64) { jobs, ready = l.Available(from), l.Ready() }); len(jobs) < want && !r.queue.options.Paused {
		if _, failed, _ := r.store.svc.offers(ctx, []ShardID{r.id}, ready+want); failed[r.id] != nil {
			return nil, 0, failed[r.id]
		}
		r.update(func(l *ledger.Ledger, now int64) {
			due, _ := l.NextDue()
			jobs, resp.Admitted = l.Available(from), l.Ready() > ready
			resp.Full = r.room() == 0 && (l.Position().Admitted < r.limit || due <= now)
		})
	}
	if len(jobs) >= want {
		for i := range jobs {
			next = max(next, jobs[i].Offset+1)
		}
	}
	return jobs, next, nil
}

// unfinished returns all jobs between an offset and next, which is 0 at the end of the shard. It decodes at most limit records.
func (r *reader) unfinished(ctx context.Context, from ids.Offset, limit int) (jobs []ledger.Delivery, next ids.Offset, err error) {
	r.update(func(l *ledger.Ledger, _ int64) {
		if next = l.NextOutside(from); next >= r.limit {
			next = noOffset
		}
		jobs = l.Window(from, next)
	})
	switch {
	case next == noOffset:
		return jobs, 0, nil
	case len(jobs) > 0:
		return jobs, next, nil
	}
	from = next
	records, next, err := r.describe(from, r.limit, limit)
	if err == nil && next <= from {
		err = fault.New(fault.Unavailable, "partition %d of the queue has an open transaction; retry", r.id.Partition)
	}
	if err != nil {
		return nil, 0, err
	}
	var at int64
	r.update(func(l *ledger.Ledger, now int64) { jobs, records, at = l.Window(from, next), l.Outside(records), now })
	preview := ledger.Preview(at, records, r.followsChanges())
	if len(records) > 0 {
		err = r.trackAll(ctx, preview)
	}
	return append(jobs, preview.Window(from, next)...), next, err
}

// trackAll passes all changes of a view to a ledger that the shard does not own.
func (r *reader) trackAll(ctx context.Context, l *ledger.Ledger) error {
	var changed ids.Offset
	if r.readsChanges() {
		r.update(func(own *ledger.Ledger, _ int64) { changed = own.Position().Changed })
	} else if r.followsChanges() {
		changed = noOffset
	}
	for l.Tracked() < changed && l.Len() > 0 {
		var records []ledger.Record
		var next ids.Offset
		var err error
		if r.readsChanges() {
			records, next, err = r.describe(l.Tracked(), changed, stepRecords)
		} else {
			records, next, changed, err = r.describeChanges(ctx, l.Tracked())
		}
		if err == nil && ctx.Err() != nil {
			err = fault.Wrap(fault.Deadline, ctx.Err(), "could not compare the queue's jobs with the changes of its relation in time")
		}
		if err != nil {
			return err
		}
		l.Track(records, next)
	}
	return nil
}
