package kafka

import (
	"cmp"
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/journal"
	"github.com/millrace/millrace/server/kafka/group"
)

// deleteGroup deletes a group without members, and its offsets. With refused, it only checks that the client may use the group here, and then returns refused.
func (gc *groupCoordinator) deleteGroup(ctx context.Context, name string, refused *kerr.Error) *kerr.Error {
	written := make(chan error, 1)
	err := gc.enterGroup(ctx, name, false, true, func(_ time.Time, g *consumerGroup) {
		switch {
		case refused != nil:
		case g == nil:
			refused = kerr.GroupIDNotFound
		case !g.vacant():
			refused = kerr.NonEmptyGroup
		default:
			g.forget(func(err error) { written <- err })
			return
		}
		written <- nil
	})
	if err != nil {
		return err
	}
	return cmp.Or(awaitWritten(ctx, written), refused)
}

// forget deletes the group with all that the journal has of it. One that is made anew meanwhile comes behind it there.
func (g *consumerGroup) forget(done func(error)) {
	entries := []journal.Entry{{Key: groupKey(keyMembers, g.name)}}
	for at := range g.offsets {
		entries = append(entries, journal.Entry{Key: offsetKey(g.name, at)})
	}
	for producer, t := range g.pending {
		for at := range t {
			entries = append(entries, journal.Entry{Key: pendingKey(g.name, at, producer)})
		}
	}
	g.stored, g.owner, g.share = false, 0, nil
	clear(g.offsets)
	clear(g.pending)
	g.members, g.consumers = group.New(g.lead.coord.groupConfig, g.save), nil
	g.lead.lead.Append(entries, done)
}

// offsetDelete deletes the offsets of partitions that no member consumes.
func (gc *groupCoordinator) offsetDelete(ctx context.Context, c *client, req *kmsg.OffsetDeleteRequest) *kmsg.OffsetDeleteResponse {
	resp := req.ResponseKind().(*kmsg.OffsetDeleteResponse)
	written := make(chan error, 1)
	var refused *kerr.Error
	topics := gc.view.topics()
	err := gc.inGroup(ctx, req.Group, false, func(_ time.Time, g *consumerGroup) {
		if g == nil {
			refused = kerr.GroupIDNotFound
			written <- nil
			return
		}
		consumed, ok := g.subscribed()
		if !ok {
			refused = kerr.NonEmptyGroup
			written <- nil
			return
		}
		var gone []place
		for _, t := range req.Topics {
			r := kmsg.NewOffsetDeleteResponseTopic()
			r.Topic = t.Topic
			for _, p := range t.Partitions {
				rp := kmsg.NewOffsetDeleteResponseTopicPartition()
				rp.Partition = p.Partition
				switch topic := topics.byName[t.Topic]; {
				case c.checkTopic(topic, t.Topic) != nil:
					rp.ErrorCode = kerr.TopicAuthorizationFailed.Code
				case topic == nil || !topic.has(p.Partition):
					rp.ErrorCode = kerr.UnknownTopicOrPartition.Code
				case consumed(t.Topic):
					rp.ErrorCode = kerr.GroupSubscribedToTopic.Code
				default:
					for _, at := range topic.placesOf(p.Partition) {
						if at.topic == t.Topic && topics.ownerOf(at, g.offsets[at]) == nil || topic.owns(g.offsets[at]) {
							gone = append(gone, at)
						}
					}
				}
				r.Partitions = append(r.Partitions, rp)
			}
			resp.Topics = append(resp.Topics, r)
		}
		g.remove(gone, func(err error) { written <- err })
	})
	if err == nil {
		if err = awaitWritten(ctx, written); err == nil {
			err = refused
		}
	}
	if resp.ErrorCode = codeOf(err); err != nil {
		resp.Topics = nil
	}
	return resp
}

// remove forgets offsets.
func (g *consumerGroup) remove(gone []place, done func(error)) {
	if len(gone) == 0 {
		done(nil)
		return
	}
	entries := make([]journal.Entry, len(gone))
	for i, at := range gone {
		entries[i].Key = offsetKey(g.name, at)
	}
	g.lead.lead.Append(entries, func(err error) {
		if err == nil {
			g.lead.mu.Lock()
			for _, at := range gone {
				g.set(at, nil)
			}
			g.lead.mu.Unlock()
		}
		done(err)
	})
}
