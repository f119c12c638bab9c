package kafka

import (
	"context"
	"slices"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql/syntax"
)

// OffsetChange is the effect of ResetOffsets on one partition.
type OffsetChange struct {
	Topic     string
	Partition int32
	From, To  int64 // From is -1 if the group had no offset
}

// resetOffsets implements Server.ResetOffsets.
func (ga *groupAdmin) resetOffsets(ctx context.Context, who access.Identity, st *syntax.ResetOffsets) ([]OffsetChange, error) {
	_, node, err := ga.journal.Partition(ctx, st.Group)
	if err != nil {
		return nil, err
	}
	g, err := ga.groupToReset(ctx, who, node, st.Group)
	if err != nil {
		return nil, err
	}
	topics := ga.view.topics()
	places, err := ga.placesToReset(who, topics, g, st)
	if err != nil {
		return nil, err
	}
	var timestampMs *int64
	if st.To == syntax.ToTimestamp {
		timestampMs = new(max(0, st.Value/1000))
	}
	extents := ga.extents.of(ctx, topics, places, timestampMs)
	before := map[place]int64{}
	for _, o := range g.Offsets {
		before[place{o.Topic, o.Partition}] = o.Offset
	}
	req := &internalv1.SetOffsetsRequest{Group: st.Group}
	var changes []OffsetChange
	for _, at := range places {
		e := extents[at]
		if !e.GetKnown() {
			return nil, fault.New(fault.Unavailable, "no offset was reset, because partition %d of topic %q is unavailable; retry", at.partition, at.topic)
		}
		from, had := before[at]
		if !had {
			from = -1
		}
		changes = append(changes, OffsetChange{at.topic, at.partition, from, targetOffset(st, e)})
		req.Offsets = append(req.Offsets, &internalv1.GroupRowOffset{Topic: at.topic, Partition: at.partition, Offset: targetOffset(st, e)})
	}
	if node == ga.view.self {
		return changes, ga.groups.setOffsets(ctx, req)
	}
	conn, err := ga.peers.Conn(node)
	if err != nil {
		return nil, err
	}
	_, err = internalv1.NewGroupsClient(conn).SetOffsets(ctx, req)
	return changes, fault.FromGRPC(err)
}

func targetOffset(st *syntax.ResetOffsets, e *internalv1.LogExtent) int64 {
	switch st.To {
	case syntax.ToEarliest:
		return e.Start
	case syntax.ToOffset:
		return min(max(st.Value, e.Start), e.End)
	case syntax.ToTimestamp:
		return e.AtTimestamp
	}
	return e.End
}

// groupToReset returns a group from its coordinator if the client may change it. Only members of pg_monitor learn whether another role's group exists.
func (ga *groupAdmin) groupToReset(ctx context.Context, who access.Identity, node ids.NodeID, name string) (*internalv1.GroupRow, error) {
	rows, err := ga.groupsOn(ctx, node)
	if err != nil {
		return nil, err
	}
	p := ga.view.Policy()
	i := slices.IndexFunc(rows, func(r *internalv1.GroupRow) bool { return r.Group == name })
	switch {
	case i < 0 && ga.view.observes(who):
		return nil, fault.SQL(fault.NotFound, "42704", "group %q does not exist; SHOW GROUPS lists them", name)
	case i < 0, !mayUse(who, name), !p.IsSuperuser(who) && !p.Member(who.Role, rows[i].Owner):
		return nil, fault.New(fault.Denied, "permission denied for group %q: only a superuser, or the role that its consumers log in as, can reset its offsets", name)
	}
	return rows[i], nil
}

// placesToReset returns the partitions that a statement selects, in order.
func (ga *groupAdmin) placesToReset(who access.Identity, topics *topics, g *internalv1.GroupRow, st *syntax.ResetOffsets) (out []place, err error) {
	switch t := topics.byName[st.Topic]; {
	case st.Topic == "":
		for _, o := range g.Offsets {
			out = append(out, place{o.Topic, o.Partition})
		}
	case t == nil:
		return nil, fault.SQL(fault.NotFound, "42P01", "topic %q does not exist; SHOW TOPICS lists them", st.Topic)
	case st.Partition == syntax.AllPartitions:
		out = t.places()
	case !t.has(st.Partition):
		return nil, fault.SQL(fault.Invalid, "22023", "topic %q has no partition %d; it has partitions 0 to %d", t.name, st.Partition, t.partitions-1)
	default:
		out = []place{{t.name, st.Partition}}
	}
	if len(out) == 0 {
		return nil, fault.SQL(fault.Invalid, "55000", "group %q has no offsets; name a topic with FOR TOPIC", g.Group)
	}
	for _, at := range out {
		if err := ga.view.Policy().Check(who, access.Select, relation(at.topic)); err != nil {
			return nil, err
		}
	}
	slices.SortFunc(out, comparePlaces)
	return out, nil
}
