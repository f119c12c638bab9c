package partition

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Any replica may have the only good copy of a batch. It is therefore deleted or reset only after the primary has verified its own log.

// maxVerifications bounds the logs that a node verifies at once for that purpose.
const maxVerifications = 2

// VerifyPrimary makes the primary of a configuration verify and repair its log, and waits. It returns nil if no other replica has a batch that
// the primary lacks, or if the primary's release cannot verify its log.
func (h *Host) VerifyPrimary(ctx context.Context, cfg *internalv1.PartitionConfig) error {
	req := &internalv1.VerifyPrimaryRequest{To: cfg.Primary, Partition: cfg.Id, Epoch: cfg.Epoch}
	if cfg.Primary == string(h.cfg.Node) {
		_, err := (&replicationService{h: h}).VerifyPrimary(ctx, req)
		return err
	}
	conn, err := h.peers.Conn(ids.NodeID(cfg.Primary))
	if err != nil {
		return err
	}
	if _, err = internalv1.NewReplicationClient(conn).VerifyPrimary(ctx, req); status.Code(err) == codes.Unimplemented {
		return nil
	}
	return fault.FromGRPC(err)
}

// VerifyPrimary implements internalv1.ReplicationServer.
func (s *replicationService) VerifyPrimary(ctx context.Context, req *internalv1.VerifyPrimaryRequest) (*internalv1.VerifyPrimaryResponse, error) {
	h := s.h
	hd, err := h.beginCall(req.To, req.Partition)
	if err != nil {
		return nil, err
	}
	defer h.serving.Done()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(h.stopCtx, func() { cancel(nil) })()
	leads := func(context.Context, int) (err error) {
		hd.View(func(r *replica.Replica) {
			if r.Role() != replica.RolePrimary || r.Epoch() != ids.Epoch(req.Epoch) {
				err = r.MovedError()
			}
		})
		return err
	}
	// The caller repeats the request, which must not read the whole log each time.
	if f := hd.findings.find(func(f *finding) bool { return f.state == damage.Repairing }); f != nil {
		return nil, h.errorOf(f)
	}
	select {
	case h.verifying <- struct{}{}:
		defer func() { <-h.verifying }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	err = h.scrub(ctx, hd, leads, func(f *finding) {
		if _, err := h.attempt(ctx, f, repairOnly); err != nil {
			cancel(h.errorOf(f))
		}
	})
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return &internalv1.VerifyPrimaryResponse{}, err
}

// repairReplica takes the next step for a replica whose metadata is damaged: it stops, leaves the in-sync set, is reset, and is copied again.
// A replica without a successor keeps serving whatever it can. The error says why the damage remains.
func (h *Host) repairReplica(ctx context.Context, hd *hosted) (damage.State, error) {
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
		if err := h.VerifyPrimary(ctx, cfg); err != nil {
			return damage.Repairing, fault.Wrap(fault.Unavailable, err, "the primary has not verified its own log")
		}
		hd.Update(func(r *replica.Replica) { r.AllowReset(ids.Epoch(cfg.Epoch)) })
	case role != replica.RoleFailed && role != replica.RoleNone:
		switch err := h.checkMetadata(ctx, hd, unpaced); {
		case err == nil && role != replica.RoleLearner:
			return damage.Repaired, nil
		case fault.KindOf(err) == fault.Corrupted && (role != replica.RolePrimary || len(cfg.InSync) > 1):
			hd.Update(func(r *replica.Replica) { r.Fail(err) })
		}
	}
	if cfg.Primary != "" && len(h.otherReplicas(hd)) == 0 {
		return damage.Irreparable, fault.New(fault.Corrupted, adviseOffline)
	}
	return damage.Repairing, fault.New(fault.Unavailable, "the replica has yet to be copied from another node; see millrace cluster status")
}
