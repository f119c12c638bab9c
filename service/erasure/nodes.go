package erasure

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
)

var errDown = fault.New(fault.Unavailable, "it is down; start it, or remove it from the cluster")

// rewriteLogs has all replicas remove the records of every erasure so far, after which readers no longer need the masks.
func (j *job) rewriteLogs(ctx context.Context) error {
	if _, err := j.askPrimaries(ctx, &internalv1.EraseRequest{Action: internalv1.EraseRequest_ACTION_REWRITE_PRIMARIES}); err != nil {
		// Views keep their input for a replica that is down, so that is the likely cause.
		if i := slices.IndexFunc(j.c.State.Members, isDead); i >= 0 {
			return fault.Wrap(fault.Unavailable, errDown, "node %s", j.c.State.Members[i].Name)
		}
		return err
	}
	// A node that is down may return with its replicas, so it must answer too.
	if _, err := j.ask(ctx, j.members(), &internalv1.EraseRequest{Action: internalv1.EraseRequest_ACTION_REWRITE_REPLICAS}); err != nil {
		return err
	}
	if err := cmp.Or(j.checkUnmoved(), j.Archive.RecordErasures(ctx)); err != nil {
		return err
	}
	return j.update(ctx, &internalv1.UpdateErasure{ErasedIndex: j.c.State.Index})
}

func (j *job) purgeFiles(ctx context.Context) error {
	req := &internalv1.EraseRequest{Action: internalv1.EraseRequest_ACTION_PURGE, Logs: []uint64{j.e.Log}}
	for _, m := range j.e.Erased {
		if !slices.Contains(req.Logs, m.Log) {
			req.Logs = append(req.Logs, m.Log)
		}
	}
	answers, err := j.ask(ctx, j.members(), req)
	if err := cmp.Or(err, j.checkUnmoved()); err != nil {
		return err
	}
	kept := 0
	for _, a := range answers {
		kept += int(a.KeptSegments)
	}
	trimmed, err := j.trimmedStreams(ctx)
	if err != nil {
		return err
	}
	return j.report(ctx, slices.Concat(j.storagePlaces(kept), j.relationPlaces(trimmed[j.e.Log]), outsidePlaces())...)
}

func (j *job) members() []*internalv1.Member {
	return slices.DeleteFunc(slices.Clone(j.c.State.Members), func(m *internalv1.Member) bool { return m.State == internalv1.MemberState_MEMBER_STATE_REMOVED })
}

func (j *job) primaries() []*internalv1.Member {
	return slices.DeleteFunc(j.members(), func(m *internalv1.Member) bool {
		return !slices.ContainsFunc(j.c.State.Partitions, func(p *internalv1.PartitionConfig) bool { return p.Primary == m.Id })
	})
}

func isDead(m *internalv1.Member) bool { return m.State == internalv1.MemberState_MEMBER_STATE_DEAD }

// checkUnmoved fails if a partition has changed its replicas or its primary since j.c, because a request may then have missed it.
func (j *job) checkUnmoved() error {
	same := func(a, b *internalv1.PartitionConfig) bool {
		return a.Epoch == b.Epoch && a.Primary != "" && slices.Equal(a.Replicas, b.Replicas)
	}
	if !slices.EqualFunc(j.c.State.Partitions, j.Applied.State().Partitions, same) {
		return fault.New(fault.Unavailable, "partitions have moved, or have no primary")
	}
	return nil
}

func (j *job) askPrimaries(ctx context.Context, req *internalv1.EraseRequest) ([]*internalv1.EraseResponse, error) {
	answers, err := j.ask(ctx, j.primaries(), req)
	return answers, cmp.Or(err, j.checkUnmoved())
}

// ask sends a request to some members. One that fails does not interrupt the others.
func (j *job) ask(ctx context.Context, members []*internalv1.Member, req *internalv1.EraseRequest) ([]*internalv1.EraseResponse, error) {
	req.Index = j.c.State.Index
	answers, errs := make([]*internalv1.EraseResponse, len(members)), make([]error, len(members))
	var all sync.WaitGroup
	for i, m := range members {
		all.Go(func() {
			var err error
			if answers[i], err = j.askMember(ctx, m, req); err != nil {
				errs[i] = fault.Wrap(fault.KindOf(err), err, "node %s", m.Name)
			}
		})
	}
	all.Wait()
	return answers, cmp.Or(errs...)
}

func (j *job) askMember(ctx context.Context, m *internalv1.Member, req *internalv1.EraseRequest) (*internalv1.EraseResponse, error) {
	switch {
	case ids.NodeID(m.Id) == j.Self:
		return j.Local(ctx, req)
	case isDead(m):
		return nil, errDown
	}
	client, err := j.Peers.QueryClient(ids.NodeID(m.Id))
	if err != nil {
		return nil, err
	}
	res, err := client.Erase(ctx, req)
	return res, fault.FromGRPC(err)
}
