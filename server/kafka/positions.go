package kafka

import (
	"cmp"
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// In release bf9dab99, a source was a transactional producer inside a node, and stored its positions as the offsets of a group: the topics are its splits,
// and the offsets' metadata its positions. Nodes of that release still do so during a rolling upgrade. Afterwards PositionReader reads the positions once.

// SourceID is the transactional id of the source of a stream.
func SourceID(stream uint64) string { return ownPrefix + strconv.FormatUint(stream, 10) }

// SourceGroup is the group that keeps the positions of a stream's source in one round: from RESUME WITH (start = ...) to the next.
func SourceGroup(stream, round uint64) string {
	return SourceID(stream) + "/" + strconv.FormatUint(round, 10)
}

// TopicID is the id by which Kafka's protocol knows a stream: not that of another one that gets its name later, and the same after a restore.
func TopicID(st *internalv1.ClusterState, stream uint64) [16]byte {
	return idOf(cmp.Or(st.TopicsClusterId, st.ClusterId), stream)
}

// ofSource tells whether a name is that of a source's group or transactional id, and whether the cluster has this source, in this round. An id has no round.
func (t *topics) ofSource(name string) (is, current bool) {
	rest, is := strings.CutPrefix(name, ownPrefix)
	if !is {
		return false, false
	}
	stream, round, grouped := strings.Cut(rest, "/")
	id, _ := strconv.ParseUint(stream, 10, 64)
	topic := t.byLog[ids.StreamID(id)]
	if topic == nil || topic.def.Connector == nil && !topic.internal { // the cluster itself is a source too: of the audit
		return true, false
	}
	return true, !grouped || round == strconv.FormatUint(topic.def.Connector.GetRound(), 10)
}

// pendPositions is PendOffsets for a source. A source that still reads an earlier round cannot commit.
func (gc *groupCoordinator) pendPositions(ctx context.Context, req *kmsg.TxnOffsetCommitRequest) *kmsg.TxnOffsetCommitResponse {
	resp := req.ResponseKind().(*kmsg.TxnOffsetCommitResponse)
	var all []committing
	now, code := gc.now().UnixMilli(), int16(0)
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			if len(deref(p.Metadata)) > maxOffsetMetadata {
				code = kerr.OffsetMetadataTooLarge.Code
			}
			all = append(all, committing{place{t.Topic, p.Partition}, &internalv1.GroupOffset{Offset: p.Offset, LeaderEpoch: -1, Metadata: []byte(deref(p.Metadata)), CommittedMs: now}})
		}
	}
	if code == 0 {
		code = codeOf(gc.commit(ctx, req.Group, all, func(time.Time, *consumerGroup) *kerr.Error {
			if _, current := gc.view.topics().ofSource(req.Group); !current {
				return kerr.ProducerFenced
			}
			return nil
		}, true, req.ProducerID))
	}
	for _, t := range req.Topics {
		r := kmsg.NewTxnOffsetCommitResponseTopic()
		r.Topic = t.Topic
		for _, p := range t.Partitions {
			r.Partitions = append(r.Partitions, kmsg.TxnOffsetCommitResponseTopicPartition{Partition: p.Partition, ErrorCode: code})
		}
		resp.Topics = append(resp.Topics, r)
	}
	return resp
}

// fetchPositions returns the positions of a source in all its splits.
func (gc *groupCoordinator) fetchPositions(ctx context.Context, q kmsg.OffsetFetchRequestGroup) kmsg.OffsetFetchResponseGroup {
	resp := kmsg.NewOffsetFetchResponseGroup()
	resp.Group = q.Group
	err := gc.lookAtGroup(ctx, q.Group, func(_ time.Time, g *consumerGroup) {
		if g == nil {
			return
		}
		if len(g.pending) > 0 { // a transaction that was decided may not have told this group yet
			resp.ErrorCode = kerr.UnstableOffsetCommit.Code
			return
		}
		for _, at := range g.places() {
			t := kmsg.NewOffsetFetchResponseGroupTopic()
			t.Topic = at.topic
			p, metadata := noOffset(at.partition, 0), string(g.offsets[at].Metadata)
			p.Offset, p.Metadata = g.offsets[at].Offset, &metadata
			t.Partitions = append(t.Partitions, p)
			resp.Topics = append(resp.Topics, t)
		}
	})
	if err != nil {
		resp.ErrorCode = err.Code
	}
	return resp
}
