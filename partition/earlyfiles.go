package partition

import (
	"context"

	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// receiveFile gives a learner a column file. It first discards an early file that is in the way.
func (s *replicationService) receiveFile(ctx context.Context, in *inbound, m *internalv1.ReplicateRequest) error {
	f, err := in.files.Add(m.File)
	hd := s.replicas.slot(ids.PartitionID(m.FilePartition))
	if f == nil || hd == nil {
		return err
	}
	var other replica.EarlyFile
	receive := func(r *replica.Replica) { other = r.ReceiveFile(m.FileTerm, f) }
	if s.receiveOn(in, m.FilePartition, m.FileTerm, receive); other.End == 0 {
		return nil
	}
	if err := s.repairer.discardEarlyFile(ctx, hd, other); err != nil {
		return err
	}
	s.receiveOn(in, m.FilePartition, m.FileTerm, receive)
	return nil
}

// discardAbandonedFiles discards the early files that a replica can no longer complete.
func (rp *Repairer) discardAbandonedFiles(ctx context.Context, hd *hosted) error {
	var files []replica.EarlyFile
	hd.View(func(r *replica.Replica) {
		if r.Role() != replica.RoleNone && r.Role() != replica.RoleFailed {
			files = r.Files().AbandonedFiles()
		}
	})
	for _, f := range files {
		if err := rp.discardEarlyFile(ctx, hd, f); err != nil {
			return err
		}
	}
	return nil
}

// discardEarlyFile restores the batches that need an abandoned file, and deletes it.
func (rp *Repairer) discardEarlyFile(ctx context.Context, hd *hosted, f replica.EarlyFile) error {
	select { // one attempt at a time changes a replica, so the file cannot be replaced meanwhile
	case hd.findings.turn <- struct{}{}:
		defer func() { <-hd.findings.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	abandoned := false
	hd.View(func(r *replica.Replica) { abandoned = r.Files().IsAbandoned(f) })
	if !abandoned {
		return nil
	}
	if hd.awaitWrites(ctx); hd.logOf(f.Stream).Exists {
		r := &repair{repairer: rp, finding: &finding{hd: hd, Location: damage.Location{Kind: damage.ColumnFile, Partition: hd.ID(), Object: f.Stream}}}
		if err := r.dropFile(ctx, f.End); err != nil {
			return err
		}
		if r.remaining > 0 {
			return fault.New(fault.Unavailable, "%d batches of a damaged column file have no good copy", r.remaining) // their readers report them
		}
	}
	hd.Update(func(r *replica.Replica) { r.Files().DropEarlyFile(f) })
	return ctx.Err()
}
