package kafka

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/internaltable"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/formats"
)

// topicAdmin creates, extends, truncates and deletes topics.
type topicAdmin struct {
	view     *clusterView
	proposer *proposer
	logs     *partition.Host
	log      *clientLog
}

// adminError returns the code and text that tell a client of administration what went wrong; nil: 0 and none.
func adminError(err error) (int16, *string) {
	if err == nil {
		return 0, nil
	}
	text := err.Error()
	if own := (*kerr.Error)(nil); errors.As(err, &own) && err == error(own) {
		text = own.Description
	}
	code := errorCode(err)
	switch fault.ReasonOf(err) {
	case catalog.ReasonDependents:
		code = kerr.PolicyViolation.Code
	case catalog.ReasonFewerPartitions:
		code = kerr.InvalidPartitions.Code
	}
	return code, &text
}

// replicas returns how many replicas topics have now: fewer than the cluster wants while it has fewer nodes.
func (t *topics) replicas() int {
	most := 0
	for _, p := range t.state.Partitions {
		most = max(most, len(p.Replicas))
	}
	return most
}

// newTopic is the definition of a topic that a client of Kafka makes.
func newTopic(name string, partitions uint32, configs map[string]string) *internalv1.StreamDef {
	def := &internalv1.StreamDef{Configs: configs, Stream: &streamv1.Stream{
		Name: name, Format: formats.Raw, Columns: []*millracev1.Column{{Name: "value", Type: "bytea"}}, RetentionUs: catalog.DefaultRetention,
	}}
	if partitions > 0 {
		def.Stream.Topic = &millracev1.Topic{Partitions: partitions}
	}
	return def
}

// createTopics creates topics. The default number of partitions is the cluster's, and the cluster's replication factor always applies.
func (ta *topicAdmin) createTopics(ctx context.Context, c *client, req *kmsg.CreateTopicsRequest) *kmsg.CreateTopicsResponse {
	resp := req.ResponseKind().(*kmsg.CreateTopicsResponse)
	for _, asked := range req.Topics {
		out := kmsg.NewCreateTopicsResponseTopic()
		out.Topic = asked.Topic
		var made *topic
		var err error
		if repeated(req.Topics, asked.Topic) {
			err = refuse(kerr.InvalidRequest, "The request contains the topic more than once.")
		} else if err = c.checkCreate(asked.Topic); err == nil {
			made, err = ta.createTopic(ctx, req, &asked)
		}
		if out.ErrorCode, out.ErrorMessage = adminError(err); err == nil {
			out.TopicID, out.NumPartitions, out.ReplicationFactor = made.id, int32(made.partitions), int16(made.of.replicas())
			if req.ValidateOnly {
				out.TopicID = topicID{}
			}
			for i := range topicSettings {
				c := kmsg.NewCreateTopicsResponseTopicConfig()
				value, set := made.valueOf(&topicSettings[i])
				c.Name, c.Value, c.Source = topicSettings[i].name, &value, int8(topicSettings[i].source(set))
				out.Configs = append(out.Configs, c)
			}
		}
		resp.Topics = append(resp.Topics, out)
	}
	return resp
}

func repeated(topics []kmsg.CreateTopicsRequestTopic, name string) bool {
	n := 0
	for i := range topics {
		if topics[i].Topic == name {
			n++
		}
	}
	return n > 1
}

func (ta *topicAdmin) createTopic(ctx context.Context, req *kmsg.CreateTopicsRequest, asked *kmsg.CreateTopicsRequestTopic) (*topic, error) {
	if !validTopic(asked.Topic) {
		return nil, refuse(kerr.InvalidTopicException, `Invalid topic name %.300q: a name must have 1 to 249 letters, digits, dots, underscores and hyphens, and cannot be "." or ".."`, asked.Topic)
	}
	if asked.Topic == internaltable.ConsumerOffsets {
		return nil, refuse(kerr.TopicAlreadyExists, "Topic %q is an internal topic.", internaltable.ConsumerOffsets)
	}
	if other := ta.view.topics().taken(asked.Topic); other != "" { // "already exists" would say that it can be written to
		return nil, refuse(kerr.InvalidTopicException, "A %s named %q already exists, and topics share its namespace; choose another name.", other, asked.Topic)
	}
	partitions, err := partitionsAsked(asked)
	if err != nil {
		return nil, err
	}
	if partitions > catalog.MaxTopicPartitions {
		return nil, refuse(kerr.PolicyViolation, "A topic can have at most %d partitions, not %d.", catalog.MaxTopicPartitions, partitions)
	}
	configs, err := checkSettings(func(yield func(string, *string) bool) {
		for _, c := range asked.Configs {
			if !yield(c.Name, c.Value) {
				return
			}
		}
	})
	if err != nil {
		return nil, err
	}
	if err := checkTogether(configs); err != nil {
		return nil, err
	}
	def := newTopic(asked.Topic, partitions, configs)
	cmd := &internalv1.Command{Op: &internalv1.Command_CreateStream{CreateStream: &internalv1.CreateStream{Def: def}}}
	if req.ValidateOnly {
		st, res, err := catalog.Try(ta.view.State(), cmd)
		if err != nil {
			return nil, err
		}
		return newTopics(st, ta.view.maxBatch).byLog[ids.StreamID(res.ObjectId)], nil
	}
	res, err := ta.proposer.change(ctx, req.TimeoutMillis, cmd)
	if err != nil {
		return nil, err
	}
	if t := ta.view.topics().byLog[ids.StreamID(res.ObjectId)]; t != nil {
		ta.log.warnOfIgnored(t.name, configs)
		if len(asked.ReplicaAssignment) > 0 || int(asked.ReplicationFactor) > t.of.replicas() {
			ta.log.Warn("a topic's replication factor or replica assignment has no effect", "topic", t.name, "replicas", t.of.replicas())
		}
		return t, nil
	}
	return nil, refuse(kerr.UnknownTopicOrPartition, "topic %q was deleted immediately after it was created", asked.Topic)
}

// partitionsAsked returns how many partitions a topic is to have; 0: as many as the cluster.
func partitionsAsked(asked *kmsg.CreateTopicsRequestTopic) (uint32, error) {
	if n := len(asked.ReplicaAssignment); n > 0 {
		if asked.NumPartitions != -1 || asked.ReplicationFactor != -1 {
			return 0, refuse(kerr.InvalidRequest, "Specify either a replica assignment or the numbers of partitions and replicas, not both.")
		}
		seen := make([]bool, n)
		for _, a := range asked.ReplicaAssignment {
			if a.Partition < 0 || int(a.Partition) >= n || seen[a.Partition] || len(a.Replicas) == 0 {
				return 0, refuse(kerr.InvalidReplicaAssignment, "A replica assignment must list each partition from 0 to %d once, with at least one replica.", n-1)
			}
			seen[a.Partition] = true
		}
		return uint32(n), nil
	}
	switch {
	case asked.NumPartitions == 0 || asked.NumPartitions < -1:
		return 0, refuse(kerr.InvalidPartitions, "The number of partitions must be at least 1 (or -1 for the cluster's default), not %d.", asked.NumPartitions)
	case asked.ReplicationFactor == 0 || asked.ReplicationFactor < -1:
		return 0, refuse(kerr.InvalidReplicationFactor, "The replication factor must be at least 1 (or -1 for the cluster's default), not %d.", asked.ReplicationFactor)
	}
	return uint32(max(asked.NumPartitions, 0)), nil
}

// deleteTopics drops topics that have no dependents. For a view, it drops only the log of its changes.
func (ta *topicAdmin) deleteTopics(ctx context.Context, c *client, req *kmsg.DeleteTopicsRequest) *kmsg.DeleteTopicsResponse {
	resp := req.ResponseKind().(*kmsg.DeleteTopicsResponse)
	asked := req.Topics
	for _, name := range req.TopicNames {
		asked = append(asked, kmsg.DeleteTopicsRequestTopic{Topic: &name})
	}
	for _, a := range asked {
		out := kmsg.NewDeleteTopicsResponseTopic()
		out.Topic, out.TopicID = a.Topic, a.TopicID
		name, unknown := "", kerr.UnknownTopicID
		if a.Topic != nil && a.TopicID == (topicID{}) {
			name, unknown = *a.Topic, kerr.UnknownTopicOrPartition
		}
		t := ta.view.topics().find(name, a.TopicID)
		err := c.checkTopic(t, name)
		switch {
		case err != nil:
		case t == nil:
			err = unknown
		case t.def.Internal:
			err = refuse(kerr.PolicyViolation, "Topic %q is an internal topic.", t.name)
		case t.view != 0: // the view stays; whoever names the topic again gets a new one
			out.Topic, out.TopicID = &t.name, t.id
			_, err = ta.proposer.change(ctx, req.TimeoutMillis, &internalv1.Command{Op: &internalv1.Command_KeepChanges{KeepChanges: &internalv1.KeepChanges{View: t.view, Drop: true}}})
		default:
			out.Topic, out.TopicID = &t.name, t.id
			_, err = ta.proposer.change(ctx, req.TimeoutMillis, &internalv1.Command{Op: &internalv1.Command_DropObjects{DropObjects: &internalv1.DropObjects{
				Names: []string{t.name}, Kind: internalv1.ObjectKind_OBJECT_KIND_STREAM,
			}}})
		}
		out.ErrorCode, out.ErrorMessage = adminError(err)
		resp.Topics = append(resp.Topics, out)
	}
	return resp
}

// createPartitions adds partitions to topics. The client cannot choose their placement.
func (ta *topicAdmin) createPartitions(ctx context.Context, c *client, req *kmsg.CreatePartitionsRequest) *kmsg.CreatePartitionsResponse {
	resp := req.ResponseKind().(*kmsg.CreatePartitionsResponse)
	for _, a := range req.Topics {
		out := kmsg.NewCreatePartitionsResponseTopic()
		out.Topic = a.Topic
		t := ta.view.topics().byName[a.Topic]
		err := c.checkTopic(t, a.Topic)
		switch {
		case err != nil:
		case t == nil:
			err = kerr.UnknownTopicOrPartition
		case int(a.Count) == t.partitions:
			err = refuse(kerr.InvalidPartitions, "The topic already has %d partitions.", t.partitions)
		case int(a.Count) < t.partitions:
			err = refuse(kerr.InvalidPartitions, "Topic %q has %d partitions, and the number can only be increased; %d is not an increase.", t.name, t.partitions, a.Count)
		case a.Assignment != nil && len(a.Assignment) != int(a.Count)-t.partitions:
			err = refuse(kerr.InvalidReplicaAssignment, "The request adds %d partitions, but its assignment lists %d.", int(a.Count)-t.partitions, len(a.Assignment))
		case t.internal:
			err = refuse(kerr.PolicyViolation, "Topic %q is an internal topic.", t.name)
		default:
			err = ta.proposer.changeOrValidate(ctx, req.TimeoutMillis, req.ValidateOnly, &internalv1.Command{Op: &internalv1.Command_AlterTopic{AlterTopic: &internalv1.AlterTopic{
				Name: t.name, Partitions: uint32(a.Count),
			}}})
		}
		out.ErrorCode, out.ErrorMessage = adminError(err)
		resp.Topics = append(resp.Topics, out)
	}
	return resp
}

// deleteRecords advances the start offsets of partitions. Clients send it to the leaders.
func (ta *topicAdmin) deleteRecords(ctx context.Context, c *client, req *kmsg.DeleteRecordsRequest) *kmsg.DeleteRecordsResponse {
	ctx, cancel := context.WithTimeout(ctx, max(time.Second, min(adminWithin, time.Duration(req.TimeoutMillis)*time.Millisecond)))
	defer cancel()
	resp := req.ResponseKind().(*kmsg.DeleteRecordsResponse)
	for _, a := range req.Topics {
		t := ta.view.topics().byName[a.Topic]
		to := kmsg.NewDeleteRecordsResponseTopic()
		to.Topic = a.Topic
		refused := c.checkTopic(t, a.Topic)
		for _, p := range a.Partitions {
			out := kmsg.NewDeleteRecordsResponseTopicPartition()
			out.Partition, out.LowWatermark = p.Partition, -1
			start, err := ids.Offset(0), refused
			if err == nil {
				start, err = ta.deleteBelow(ctx, t, p.Partition, p.Offset)
			}
			if out.ErrorCode = errorCode(err); err == nil {
				out.LowWatermark = int64(start)
			} else if fault.KindOf(err) == fault.Conflict { // there is no text in the answer
				out.ErrorCode = kerr.PolicyViolation.Code
				ta.log.complain("could not delete records", "topic", a.Topic, "partition", p.Partition, "err", err)
			}
			to.Partitions = append(to.Partitions, out)
		}
		resp.Topics = append(resp.Topics, to)
	}
	return resp
}

func (ta *topicAdmin) deleteBelow(ctx context.Context, t *topic, i int32, offset int64) (ids.Offset, error) {
	switch {
	case t == nil || !t.has(i):
		return 0, kerr.UnknownTopicOrPartition
	case t.table || t.internal || catalog.CompactsOnly(t.def):
		return 0, kerr.PolicyViolation // such a log is the current state of its keys
	}
	p, log := t.place(int(i))
	if m := ta.view.State().Partitions[p]; m.Primary != string(ta.view.self) {
		return 0, kerr.NotLeaderForPartition
	}
	end, err := ta.logs.End(p, log)
	switch {
	case err != nil:
		return 0, err
	case offset == -1:
		offset = int64(end.End)
	case offset < 0 || offset > int64(end.End):
		return 0, kerr.OffsetOutOfRange
	}
	if ids.Offset(offset) > end.Start {
		if err := ta.markTruncated(ctx, t, ta.tickBefore(p, log, ids.Offset(offset), end.LastTick)); err != nil {
			return 0, err
		}
	}
	start, err := ta.logs.TrimTo(ctx, p, log, ids.Offset(offset))
	if err == nil {
		err = ta.logs.Trimmed(ctx, p) // else the next leader might show the records again
	}
	return start, err
}

// tickBefore returns the tick at which the record before an offset became visible, or else the tick of the log's last batch.
func (ta *topicAdmin) tickBefore(p ids.PartitionID, log ids.StreamID, offset ids.Offset, last ids.Tick) ids.Tick {
	tick := last
	cursor := logformat.NewCursor(p, log, offset-1)
	cursor.MaxTick, cursor.Lazy = last, true
	_ = ta.logs.Read(cursor, func(b *logformat.Batch) (bool, error) { // after an error, last is a safe bound
		if !b.Transactional || b.Control { // otherwise a later marker has the tick
			tick = b.Tick
		}
		return false, nil
	})
	return tick
}

// markTruncated records in the catalog, as TRUNCATE does, that records up to a tick are about to be removed. A subscription resumes by tick, and
// could not notice the gap otherwise. This node then knows of all views that were created before, so that they hold the log.
func (ta *topicAdmin) markTruncated(ctx context.Context, t *topic, tick ids.Tick) error {
	if t.def.Stream.Truncated && uint64(tick) <= t.def.TruncatedTick {
		return ta.view.Sync(ctx)
	}
	_, err := ta.proposer.change(access.WithNode(ctx), 0, &internalv1.Command{Op: &internalv1.Command_TruncateStream{
		TruncateStream: &internalv1.TruncateStream{Name: t.def.Stream.Name, LastTick: uint64(tick)},
	}})
	return err
}
