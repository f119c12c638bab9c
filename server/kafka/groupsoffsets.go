package kafka

import (
	"cmp"
	"context"
	"maps"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/cluster/journal"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// maxOffsetMetadata is how much a client may note with an offset: Kafka's offset.metadata.max.bytes.
const maxOffsetMetadata = 4096

func comparePlaces(a, b place) int {
	return cmp.Or(cmp.Compare(a.topic, b.topic), cmp.Compare(a.partition, b.partition))
}

// committing is one partition of a commit.
type committing struct {
	at     place
	offset *internalv1.GroupOffset
}

// checkOffset tells whether an offset can be committed, and returns what is kept of it.
func checkOffset(t *topic, partition int32, offset int64, epoch int32, metadata *string, now time.Time) (*internalv1.GroupOffset, int16) {
	switch {
	case t == nil || !t.has(partition):
		return nil, kerr.UnknownTopicOrPartition.Code
	case len(deref(metadata)) > maxOffsetMetadata:
		return nil, kerr.OffsetMetadataTooLarge.Code
	}
	return &internalv1.GroupOffset{
		Offset: offset, LeaderEpoch: epoch, Metadata: []byte(deref(metadata)), CommittedMs: now.UnixMilli(), TopicId: t.origin[:],
	}, 0
}

// offsetCommit stores the offsets of a group.
func (gc *groupCoordinator) offsetCommit(ctx context.Context, c *client, req *kmsg.OffsetCommitRequest) *kmsg.OffsetCommitResponse {
	resp := req.ResponseKind().(*kmsg.OffsetCommitResponse)
	var all []committing
	topics, now := gc.view.topics(), gc.now()
	for _, t := range req.Topics {
		r := kmsg.NewOffsetCommitResponseTopic()
		r.Topic, r.TopicID = t.Topic, t.TopicID
		topic := topics.find(t.Topic, t.TopicID)
		refused := errorCode(c.checkTopic(topic, t.Topic))
		for _, p := range t.Partitions {
			o, code := checkOffset(topic, p.Partition, p.Offset, p.LeaderEpoch, p.Metadata, now)
			if refused != 0 {
				code = refused
			}
			if code == 0 {
				if req.Version >= 2 && req.Version <= 4 && req.RetentionTimeMillis >= 0 {
					o.ExpiresMs = now.UnixMilli() + req.RetentionTimeMillis
				}
				all = append(all, committing{place{topic.name, p.Partition}, o})
			} else if topic == nil && refused == 0 && req.Version >= 10 {
				code = kerr.UnknownTopicID.Code
			}
			r.Partitions = append(r.Partitions, kmsg.OffsetCommitResponseTopicPartition{Partition: p.Partition, ErrorCode: code})
		}
		resp.Topics = append(resp.Topics, r)
	}
	err := gc.commit(ctx, req.Group, all, func(now time.Time, g *consumerGroup) *kerr.Error {
		switch { // anybody but a member begins a group
		case g == nil && req.Version >= 9: // Kafka would still have the empty group; clients of both protocols join again by this
			return kerr.UnknownMemberID
		case g == nil:
			return kerr.IllegalGeneration
		}
		return g.mayCommit(now, req.MemberID, deref(req.InstanceID), req.Generation, all, req.Version, false)
	}, req.Generation < 0, -1)
	for i := range resp.Topics {
		for j := range resp.Topics[i].Partitions {
			if p := &resp.Topics[i].Partitions[j]; p.ErrorCode == 0 {
				p.ErrorCode = codeOf(err)
			}
		}
	}
	return resp
}

// commit makes offsets durable, if check allows it; with a producer they are pending until its transaction ends.
func (gc *groupCoordinator) commit(ctx context.Context, name string, all []committing, check func(time.Time, *consumerGroup) *kerr.Error, create bool, producer int64) *kerr.Error {
	var refused *kerr.Error
	written := make(chan error, 1)
	err := gc.inGroup(ctx, name, create && len(all) > 0, func(now time.Time, g *consumerGroup) {
		if g == nil && len(all) == 0 {
			written <- nil
			return
		}
		if refused = check(now, g); refused != nil || len(all) == 0 {
			written <- nil
			return
		}
		entries := make([]journal.Entry, len(all))
		for i, c := range all {
			g.sequence++
			c.offset.Owner, c.offset.Sequence = g.owner, g.sequence
			value, err := proto.Marshal(c.offset)
			if err != nil {
				written <- err
				return
			}
			if entries[i] = (journal.Entry{Key: offsetKey(name, c.at), Value: value}); producer >= 0 {
				entries[i].Key = pendingKey(name, c.at, producer)
				g.pend(producer, c.at, c.offset) // at once: the end of the transaction may be asked for before this is written
			} else {
				g.writing[c.at] = c.offset.Sequence
			}
		}
		g.lead.lead.Append(entries, func(err error) {
			g.lead.mu.Lock()
			for _, c := range all {
				g.written(c.at, c.offset)
				switch {
				case err == nil && producer < 0:
					// The group is another one if it was deleted meanwhile: the offset is behind that in the journal, or before it.
					g := g.lead.get(name)
					g.set(c.at, c.offset)
					g.loadOwner(c.offset.Owner)
				case err != nil && producer >= 0:
					g.unpend(producer, c.at, c.offset)
				}
			}
			g.lead.mu.Unlock()
			written <- err
		})
	})
	if err != nil {
		return err
	}
	select {
	case err := <-written:
		if err != nil {
			return coordinatorError(err)
		}
		return refused
	case <-ctx.Done():
		return kerr.RequestTimedOut
	}
}

// PendOffsets implements txn.Offsets.
func (gc *groupCoordinator) PendOffsets(ctx context.Context, req *kmsg.TxnOffsetCommitRequest) *kmsg.TxnOffsetCommitResponse {
	resp := req.ResponseKind().(*kmsg.TxnOffsetCommitResponse)
	var all []committing
	topics, now := gc.view.topics(), gc.now()
	for _, t := range req.Topics {
		r := kmsg.NewTxnOffsetCommitResponseTopic()
		r.Topic = t.Topic
		for _, p := range t.Partitions {
			o, code := checkOffset(topics.byName[t.Topic], p.Partition, p.Offset, p.LeaderEpoch, p.Metadata, now)
			if code == 0 {
				all = append(all, committing{place{t.Topic, p.Partition}, o})
			}
			r.Partitions = append(r.Partitions, kmsg.TxnOffsetCommitResponseTopicPartition{Partition: p.Partition, ErrorCode: code})
		}
		resp.Topics = append(resp.Topics, r)
	}
	err := gc.commit(ctx, req.Group, all, func(now time.Time, g *consumerGroup) *kerr.Error {
		if g == nil {
			return kerr.IllegalGeneration
		}
		return g.mayCommit(now, req.MemberID, deref(req.InstanceID), req.Generation, all, req.Version, true)
	}, req.Generation < 0, req.ProducerID)
	for i := range resp.Topics {
		for j := range resp.Topics[i].Partitions {
			if p := &resp.Topics[i].Partitions[j]; p.ErrorCode == 0 {
				p.ErrorCode = codeOf(err)
			}
		}
	}
	return resp
}

// EndOffsets implements txn.Offsets.
func (gc *groupCoordinator) EndOffsets(ctx context.Context, name string, producer int64, commit bool) error {
	written := make(chan error, 1)
	err := gc.inGroup(ctx, name, false, func(now time.Time, g *consumerGroup) {
		if g == nil || len(g.pending[producer]) == 0 {
			written <- nil
			return
		}
		// The offset and the end of its pending go into one write: a next coordinator finds both or neither.
		ended := maps.Clone(g.pending[producer])
		applied := map[place]bool{}
		var entries []journal.Entry
		for at, o := range ended {
			if applied[at] = commit && !g.superseded(at, o); applied[at] {
				g.writing[at] = o.Sequence
				value, err := proto.Marshal(o)
				if err != nil {
					written <- err
					return
				}
				entries = append(entries, journal.Entry{Key: offsetKey(name, at), Value: value})
			}
			entries = append(entries, journal.Entry{Key: pendingKey(name, at, producer)})
		}
		g.lead.lead.Append(entries, func(err error) {
			g.lead.mu.Lock()
			defer g.lead.mu.Unlock()
			for at, o := range ended {
				g.written(at, o)
			}
			if err == nil {
				for at, o := range ended {
					if applied[at] {
						g.set(at, o)
					}
					g.unpend(producer, at, o)
				}
				if !g.lead.lost {
					g.settle()
				}
			}
			written <- err
		})
	})
	if err != nil {
		return err
	}
	select {
	case err := <-written:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// offsetFetch returns committed offsets. Up to version 7, a request names one group.
func (gc *groupCoordinator) offsetFetch(ctx context.Context, c *client, req *kmsg.OffsetFetchRequest) *kmsg.OffsetFetchResponse {
	resp := req.ResponseKind().(*kmsg.OffsetFetchResponse)
	if req.Version >= 8 {
		for _, g := range req.Groups {
			resp.Groups = append(resp.Groups, gc.fetchOffsets(ctx, c, g, req.Version, req.RequireStable))
		}
		return resp
	}
	q := kmsg.NewOffsetFetchRequestGroup()
	q.Group = req.Group
	if req.Topics != nil || req.Version < 2 {
		q.Topics = []kmsg.OffsetFetchRequestGroupTopic{}
	}
	for _, t := range req.Topics {
		qt := kmsg.NewOffsetFetchRequestGroupTopic()
		qt.Topic, qt.Partitions = t.Topic, t.Partitions
		q.Topics = append(q.Topics, qt)
	}
	r := gc.fetchOffsets(ctx, c, q, req.Version, req.RequireStable)
	resp.ErrorCode = r.ErrorCode
	if r.ErrorCode != 0 && req.Version < 2 { // there the partitions bear it
		for _, t := range q.Topics {
			rt := kmsg.NewOffsetFetchResponseGroupTopic()
			rt.Topic = t.Topic
			for _, p := range t.Partitions {
				rt.Partitions = append(rt.Partitions, noOffset(p, r.ErrorCode))
			}
			r.Topics = append(r.Topics, rt)
		}
	}
	for _, t := range r.Topics {
		rt := kmsg.NewOffsetFetchResponseTopic()
		rt.Topic = t.Topic
		for _, p := range t.Partitions {
			rp := kmsg.NewOffsetFetchResponseTopicPartition()
			rp.Partition, rp.Offset, rp.LeaderEpoch, rp.Metadata, rp.ErrorCode = p.Partition, p.Offset, p.LeaderEpoch, p.Metadata, p.ErrorCode
			rt.Partitions = append(rt.Partitions, rp)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return resp
}

// noOffset says that a partition has none, or why it can't be told.
func noOffset(partition int32, code int16) kmsg.OffsetFetchResponseGroupTopicPartition {
	r := kmsg.NewOffsetFetchResponseGroupTopicPartition()
	none := ""
	r.Partition, r.Offset, r.LeaderEpoch, r.Metadata, r.ErrorCode = partition, -1, -1, &none, code
	return r
}

// fetchOffsets returns the offsets of one group. A request without topics gets all of them.
func (gc *groupCoordinator) fetchOffsets(ctx context.Context, c *client, q kmsg.OffsetFetchRequestGroup, version int16, stable bool) kmsg.OffsetFetchResponseGroup {
	resp := kmsg.NewOffsetFetchResponseGroup()
	resp.Group = q.Group
	// A coordinator that was replaced while it was cut off would return offsets that have since been committed again or reset.
	if !gc.view.confirmLeadership(ctx) {
		resp.ErrorCode = kerr.CoordinatorNotAvailable.Code
		return resp
	}
	topics := gc.view.topics()
	if is, _ := topics.ofSource(q.Group); is {
		return gc.fetchPositions(ctx, q)
	}
	err := gc.lookAtGroup(ctx, q.Group, func(_ time.Time, g *consumerGroup) {
		if g != nil && g.consumers != nil {
			if err := g.consumers.Fetch(q.MemberID, q.MemberEpoch); err != nil {
				resp.ErrorCode = err.Code
				return
			}
		}
		if q.Topics == nil && g != nil {
			for _, at := range g.livePlaces(topics) {
				if c.checkTopic(topics.byName[at.topic], at.topic) != nil {
					continue
				}
				if n := len(q.Topics); n == 0 || q.Topics[n-1].Topic != at.topic {
					t := kmsg.NewOffsetFetchRequestGroupTopic()
					t.Topic, t.TopicID = at.topic, topics.byName[at.topic].id
					q.Topics = append(q.Topics, t)
				}
				t := &q.Topics[len(q.Topics)-1]
				t.Partitions = append(t.Partitions, at.partition)
			}
		}
		for _, t := range q.Topics {
			r := kmsg.NewOffsetFetchResponseGroupTopic()
			r.Topic, r.TopicID = t.Topic, t.TopicID
			topic := topics.find(t.Topic, t.TopicID)
			refused := errorCode(c.checkTopic(topic, t.Topic))
			for _, p := range t.Partitions {
				switch {
				case refused != 0:
					r.Partitions = append(r.Partitions, noOffset(p, refused))
				case topic == nil && version >= 10:
					r.Partitions = append(r.Partitions, noOffset(p, kerr.UnknownTopicID.Code))
				case topic == nil || g == nil:
					r.Partitions = append(r.Partitions, noOffset(p, 0))
				default:
					r.Partitions = append(r.Partitions, g.fetch(topics, place{topic.name, p}, stable))
				}
			}
			resp.Topics = append(resp.Topics, r)
		}
	})
	if err != nil {
		resp.ErrorCode = err.Code
	}
	return resp
}

func (g *consumerGroup) fetch(t *topics, at place, stable bool) kmsg.OffsetFetchResponseGroupTopicPartition {
	if stable && g.unstable(t, at) {
		return noOffset(at.partition, kerr.UnstableOffsetCommit.Code)
	}
	r, o := noOffset(at.partition, 0), g.alive(t, at)
	if o != nil {
		metadata := string(o.Metadata)
		r.Offset, r.LeaderEpoch, r.Metadata = o.Offset, o.LeaderEpoch, &metadata
	}
	return r
}

// setOffsets commits offsets for a group that this node coordinates. A member would overwrite them with its next commit, so there must be none.
func (gc *groupCoordinator) setOffsets(ctx context.Context, req *internalv1.SetOffsetsRequest) error {
	topics := gc.view.topics()
	all := make([]committing, len(req.Offsets))
	for i, o := range req.Offsets {
		offset, code := checkOffset(topics.byName[o.Topic], o.Partition, o.Offset, -1, nil, gc.now())
		if code != 0 {
			return fault.New(fault.Unavailable, "the group's coordinator does not know partition %d of topic %q; retry", o.Partition, o.Topic)
		}
		all[i] = committing{place{o.Topic, o.Partition}, offset}
	}
	refused := gc.commit(access.WithNode(ctx), req.Group, all, func(_ time.Time, g *consumerGroup) *kerr.Error {
		switch {
		case g == nil:
			return kerr.GroupIDNotFound
		case !g.vacant():
			return kerr.NonEmptyGroup
		}
		return nil
	}, false, -1)
	switch refused {
	case nil:
		return nil
	case kerr.GroupIDNotFound:
		return fault.SQL(fault.NotFound, "42704", "group %q does not exist; SHOW GROUPS lists them", req.Group)
	case kerr.NonEmptyGroup:
		return fault.SQL(fault.Conflict, "55006", "group %q has active members; stop its consumers before you reset its offsets", req.Group)
	}
	return fault.Wrap(fault.Unavailable, refused, "the coordinator of group %q is unavailable; retry", req.Group)
}
