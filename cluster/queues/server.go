package queues

import (
	"context"
	"slices"

	"google.golang.org/grpc"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/queues/ledger"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// server implements internalv1.QueuesServer.
type server struct {
	internalv1.UnimplementedQueuesServer
	svc *Service
}

// Register adds the service for other nodes.
func (s *Service) Register(to grpc.ServiceRegistrar) {
	internalv1.RegisterQueuesServer(to, server{svc: s})
}

// reach waits until this node's catalog is as new as the caller's.
func (v server) reach(ctx context.Context, index uint64) error {
	return v.svc.Applied.AwaitState(ctx, func(c *catalogcache.Snapshot) bool { return c != nil && c.State.Index >= index })
}

func (v server) Receive(ctx context.Context, req *internalv1.QueueReceiveRequest) (*internalv1.QueueReceiveResponse, error) {
	if err := v.reach(ctx, req.Index); err != nil {
		return nil, err
	}
	q, err := v.svc.layout().queue(req.Queue)
	if err != nil {
		return nil, err
	}
	shards := q.byNode[v.svc.Self]
	d := &ledger.Demand{Lease: req.Lease, Jobs: int(req.MaxJobs), Bytes: int(req.MaxBytes), HasJobs: req.HasJobs}
	if q.options.Ordered { // the worker's last commit may unblock a key
		v.svc.awaitCommits(ctx, shards)
	}
	var jobs []Job
	if req.Shard != nil {
		jobs, err = v.svc.leaseSelected(ctx, shardIDOf(req.Shard), selectionsOf(req.Selected), d)
	} else {
		var failed map[ShardID]error
		jobs, failed = v.svc.Acquire(ctx, shards, d)
		for _, failure := range failed {
			err = failure
		}
	}
	if err != nil && (len(jobs) == 0 || req.Shard != nil) {
		return nil, err
	}
	resp := &internalv1.QueueReceiveResponse{Complete: d.Jobs == 0, Jobs: deliveriesOf(jobs)}
	for i := range jobs {
		resp.Tick = max(resp.Tick, uint64(jobs[i].Tick))
	}
	return resp, nil
}

func (v server) Await(ctx context.Context, req *internalv1.QueueAwaitRequest) (*internalv1.QueueAwaitResponse, error) {
	q, err := v.svc.layout().queue(req.Queue)
	if err != nil {
		return nil, err
	}
	v.svc.Await(ctx, q.byNode[v.svc.Self])
	return &internalv1.QueueAwaitResponse{}, nil
}

func (v server) Report(ctx context.Context, req *internalv1.QueueReport) (*internalv1.QueueReportResponse, error) {
	o := ledger.Outcome{Action: ledger.Action(req.Action), Duration: -1, Reason: req.Reason}
	if req.DurationUs != nil {
		o.Duration = *req.DurationUs
	}
	outcomes := slices.Repeat([]ledger.Outcome{o}, len(req.Jobs))
	for i, j := range req.Jobs {
		outcomes[i].Offset, outcomes[i].Lease = ids.Offset(j.Offset), j.Lease
	}
	id, resp := shardIDOf(req.Shard), &internalv1.QueueReportResponse{}
	stored, err := v.svc.Apply(id, outcomes)
	if err != nil || o.Action == ledger.Check {
		return resp, err
	}
	if err := stored.Wait(ctx); err != nil {
		return nil, err
	}
	if sh, err := v.svc.shard(id); err == nil && o.Action != ledger.Extend {
		ctx, cancel := context.WithTimeout(ctx, markerWait)
		defer cancel()
		tick, _ := sh.writeDeadLetters(ctx) // the outcome is durable, and the shard retries in the background
		resp.Tick = uint64(tick)
	}
	return resp, nil
}

func (v server) Status(ctx context.Context, req *internalv1.QueueStatusRequest) (*internalv1.QueueStatusResponse, error) {
	if err := v.reach(ctx, req.Index); err != nil {
		return nil, err
	}
	return v.svc.currentStatuses(ctx, req.Queues), nil
}

func (v server) Claim(ctx context.Context, req *internalv1.QueueClaimRequest) (*internalv1.QueueClaimResponse, error) {
	if err := v.reach(ctx, req.Index); err != nil {
		return nil, err
	}
	return v.svc.answerClaims(ctx, req)
}

func (v server) ReadChanges(ctx context.Context, req *internalv1.QueueChangesRequest) (resp *internalv1.QueueChangesResponse, err error) {
	sh, err := v.svc.shard(ShardID{Queue: req.Queue})
	if err != nil {
		return nil, err
	}
	err = sh.withReader(ctx, func(r *reader) (err error) {
		resp, err = r.readChanges(ids.Offset(req.From), int(req.MaxRecords))
		return err
	})
	return resp, err
}

func (v server) List(ctx context.Context, req *internalv1.QueueListRequest) (*internalv1.QueueListResponse, error) {
	sh, err := v.settledShard(ctx, req.Index, shardIDOf(req.Shard))
	if err != nil {
		return nil, err
	}
	if req.Redriven {
		return sh.redriven(ctx)
	}
	return sh.list(ctx, req)
}

func (v server) Operate(ctx context.Context, req *internalv1.QueueOperateRequest) (*internalv1.QueueOperateResponse, error) {
	sh, err := v.settledShard(ctx, req.Index, shardIDOf(req.Shard))
	if err != nil {
		return nil, err
	}
	return sh.operate(ctx, ledger.Operation(req.Operation), selectionsOf(req.Jobs))
}

// settledShard returns a local shard when it reflects the caller's catalog and its last commit.
func (v server) settledShard(ctx context.Context, index uint64, id ShardID) (*shard, error) {
	if err := v.reach(ctx, index); err != nil {
		return nil, err
	}
	v.svc.awaitCommits(ctx, []ShardID{id})
	return v.svc.shard(id)
}
