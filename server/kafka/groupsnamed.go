package kafka

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
)

// A named consumer of Log.Read is a group without members, like that of a Kafka client which assigns its own partitions.

// consume implements Server.Consume.
func (ga *groupAdmin) consume(ctx context.Context, req *internalv1.ConsumeRequest) (*internalv1.ConsumeResponse, error) {
	if strings.HasPrefix(req.Group, ownPrefix) {
		return nil, fault.New(fault.Invalid, "the names of consumers that begin with %s are reserved; choose another name", ownPrefix)
	}
	_, node, err := ga.journal.Partition(ctx, req.Group)
	switch {
	case err != nil:
		return nil, err
	case node == ga.view.self:
		return ga.groups.consume(ctx, req)
	case node == "":
		return nil, fault.New(fault.Unavailable, "the coordinator of group %q is unavailable; retry", req.Group)
	}
	conn, err := ga.peers.Conn(node)
	if err != nil {
		return nil, err
	}
	resp, err := internalv1.NewGroupsClient(conn).Consume(ctx, req)
	if err != nil {
		return nil, fault.FromGRPC(err)
	}
	return resp, nil
}

// consume commits or reads the offsets of a group that this node coordinates.
func (gc *groupCoordinator) consume(ctx context.Context, req *internalv1.ConsumeRequest) (resp *internalv1.ConsumeResponse, err error) {
	ctx = access.WithNode(ctx) // admitsNamed checks the client
	// A coordinator that was replaced while it was cut off would return outdated offsets.
	if len(req.Commit) == 0 && !gc.view.confirmLeadership(ctx) {
		return nil, namedError(req.Group, kerr.CoordinatorNotAvailable)
	}
	topics := gc.view.topics()
	t := topics.byLog[ids.StreamID(req.Log)]
	if t == nil {
		return nil, namedError(req.Group, kerr.UnknownTopicOrPartition)
	}
	if len(req.Commit) > 0 {
		return &internalv1.ConsumeResponse{}, namedError(req.Group, gc.commitNamed(ctx, topics, t, req))
	}
	resp = &internalv1.ConsumeResponse{}
	var refused *kerr.Error
	failed := gc.inGroup(ctx, req.Group, false, func(_ time.Time, g *consumerGroup) {
		if g != nil {
			resp.Offsets, refused = g.offsetsOf(topics, t), g.admitsNamed(req.Role, topics, t)
		}
	})
	return resp, namedError(req.Group, cmp.Or(failed, refused))
}

// errHasOffsets ends the first commit of a consumer if another read has made it.
var errHasOffsets = &kerr.Error{Message: "HAS_OFFSETS"}

func (gc *groupCoordinator) commitNamed(ctx context.Context, topics *topics, t *topic, req *internalv1.ConsumeRequest) *kerr.Error {
	var all []committing
	for partition, at := range req.Commit {
		offset, code := checkOffset(t, int32(partition), int64(at), -1, nil, gc.now())
		if code != 0 { // the caller has checked the partition, and this node's catalog lags
			return kerr.UnknownTopicOrPartition
		}
		all = append(all, committing{place{t.name, int32(partition)}, offset})
	}
	refused := gc.commit(ctx, req.Group, all, func(_ time.Time, g *consumerGroup) *kerr.Error {
		if req.First && (len(g.offsetsOf(topics, t)) > 0 || g.writing[all[0].at] != 0) {
			return errHasOffsets
		}
		return g.admitsNamed(req.Role, topics, t)
	}, true, -1)
	if refused == errHasOffsets {
		return nil
	}
	return refused
}

// admitsNamed checks that a role may use the group as a consumer of a topic, and updates the owner. The lock is held.
func (g *consumerGroup) admitsNamed(role uint64, topics *topics, t *topic) *kerr.Error {
	owner, ok := g.lead.coord.view.Policy().OwnerAfterUse(role, g.owner)
	if ok && owner != g.owner { // the role is not known to have privileges on other topics
		ok = !slices.ContainsFunc(g.livePlaces(topics), func(at place) bool { return at.topic != t.name })
	}
	switch {
	case !ok:
		return kerr.GroupAuthorizationFailed
	case !g.vacant():
		return kerr.NonEmptyGroup
	}
	g.owner = owner
	return nil
}

// offsetsOf returns the group's offsets in a topic, by partition.
func (g *consumerGroup) offsetsOf(topics *topics, t *topic) map[uint32]uint64 {
	out := map[uint32]uint64{}
	for _, at := range t.places() {
		if o := g.alive(topics, at); o != nil && o.Offset >= 0 {
			out[uint32(at.partition)] = uint64(o.Offset)
		}
	}
	return out
}

// namedError converts the result of a coordinator, which may be nil.
func namedError(group string, err *kerr.Error) error {
	switch err {
	case nil:
		return nil
	case kerr.GroupAuthorizationFailed:
		return fault.New(fault.Denied, "permission denied for consumer %q, which belongs to another role; choose another name", group)
	case kerr.NonEmptyGroup, kerr.GroupIDNotFound: // the latter is a share group
		return fault.New(fault.Conflict, "Kafka clients are using the group %q; stop them, or choose another name", group)
	}
	return fault.Wrap(fault.Unavailable, err, "the coordinator of group %q is unavailable; retry", group)
}
