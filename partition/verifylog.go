package partition

import (
	"context"
	"slices"

	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Any replica may have the only good copy of a batch. It is therefore deleted or reset only after another one has verified its own log.

// maxVerifications bounds the logs that a node verifies at once for that purpose.
const maxVerifications = 2

// VerifyLog makes the primary of a configuration verify and repair its log, and waits. It returns nil if no other replica has a batch that the
// primary lacks.
func (rp *Repairer) VerifyLog(ctx context.Context, cfg *internalv1.PartitionConfig) error {
	return rp.verifyLogs(ctx, cfg, 1)
}

// verifyLogs has some in-sync replicas verified, beginning with the primary.
func (rp *Repairer) verifyLogs(ctx context.Context, cfg *internalv1.PartitionConfig, wanted int) error {
	followers := slices.DeleteFunc(slices.Clone(cfg.InSync), func(id string) bool { return id == cfg.Primary })
	for _, node := range append([]string{cfg.Primary}, followers[:min(wanted-1, len(followers))]...) {
		if err := rp.verifyOn(ctx, &internalv1.VerifyLogRequest{To: node, Partition: cfg.Id, Epoch: cfg.Epoch}); err != nil {
			return fault.FromGRPC(err)
		}
	}
	return nil
}

func (rp *Repairer) verifyOn(ctx context.Context, req *internalv1.VerifyLogRequest) error {
	if req.To == string(rp.node) {
		_, err := rp.verifyHere(ctx, req)
		return err
	}
	conn, err := rp.peers.Conn(ids.NodeID(req.To))
	if err == nil {
		_, err = internalv1.NewReplicationClient(conn).VerifyLog(ctx, req)
	}
	return err
}

// VerifyLog implements internalv1.ReplicationServer.
func (s *replicationService) VerifyLog(ctx context.Context, req *internalv1.VerifyLogRequest) (*internalv1.VerifyLogResponse, error) {
	return s.repairer.verifyHere(ctx, req)
}

// verifyHere scrubs and repairs this node's replica. It fails unless the replica stays in sync in the request's epoch.
func (rp *Repairer) verifyHere(ctx context.Context, req *internalv1.VerifyLogRequest) (*internalv1.VerifyLogResponse, error) {
	hd, err := rp.replicas.beginCall(rp.life, req.To, req.Partition)
	if err != nil {
		return nil, err
	}
	defer rp.life.tasks.Done()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(rp.life.ctx, func() { cancel(nil) })()
	inSync := func(context.Context, int) (err error) {
		hd.View(func(r *replica.Replica) {
			if r.Role() != replica.RolePrimary && r.Role() != replica.RoleFollower || r.Epoch() != ids.Epoch(req.Epoch) {
				err = r.MovedError()
			}
		})
		return err
	}
	// The caller repeats the request, which must not read the whole log each time.
	if f := hd.findings.find(func(f *finding) bool { return f.state == damage.Repairing }); f != nil {
		return nil, rp.errorOf(f)
	}
	if err := rp.verifying.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer rp.verifying.Release(1)
	err = rp.scrub(ctx, hd, inSync, func(f *finding) {
		if _, err := rp.attempt(ctx, f, repairOnly); err != nil {
			cancel(rp.errorOf(f))
		}
	})
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return &internalv1.VerifyLogResponse{}, err
}

// repairReplica takes the next step for a replica whose metadata is damaged: it stops, leaves the in-sync set, is reset, and is copied again.
// A replica without a successor keeps serving whatever it can. The error says why the damage remains.
func (rp *Repairer) repairReplica(ctx context.Context, hd *hosted) (damage.State, error) {
	var cfg *internalv1.PartitionConfig
	var role replica.Role
	var removed, awaitsReset bool
	hd.View(func(r *replica.Replica) {
		cfg, role, removed, awaitsReset = r.Config(), r.Role(), r.Removed(), r.AwaitsReset()
	})
	switch {
	case removed:
		return damage.Removed, nil
	case awaitsReset:
		// The reset precedes the copy, so the other replicas must be able to lose one more node meanwhile.
		if err := rp.verifyLogs(ctx, cfg, 2); err != nil {
			return damage.Repairing, fault.Wrap(fault.Unavailable, err, "the other replicas have not verified their logs")
		}
		hd.Update(func(r *replica.Replica) { r.AllowReset(ids.Epoch(cfg.Epoch)) })
	case role != replica.RoleFailed && role != replica.RoleNone:
		switch err := rp.checkMetadata(ctx, hd, unpaced); {
		case err == nil && role != replica.RoleLearner:
			return damage.Repaired, nil
		case fault.KindOf(err) == fault.Corrupted && (role != replica.RolePrimary || len(cfg.InSync) > 1):
			hd.Update(func(r *replica.Replica) { r.Fail(err) })
		}
	}
	if cfg.Primary != "" && len(rp.cluster.otherReplicas(hd)) == 0 {
		return damage.Irreparable, fault.New(fault.Corrupted, adviseOffline)
	}
	return damage.Repairing, fault.New(fault.Unavailable, "the replica has yet to be copied from another node; see millrace cluster status")
}
