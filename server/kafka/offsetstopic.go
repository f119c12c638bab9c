package kafka

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/internaltable"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/ring"
)

// Lag monitors read the groups' commits from __consumer_offsets. That topic has no log of its own: it is the coordinators' journal, whose entries
// about groups are converted to Kafka's format when they are fetched. The other entries leave gaps in the offsets, as in any compacted topic.

// The versions of Kafka's records that are written. They are the newest without tagged fields, which older monitors cannot parse.
const (
	offsetKeyVersion = 1
	groupKeyVersion  = 2
	valueVersion     = 3
)

// addOffsetsTopic makes the journal's topic readable under that name too. It is not in t.all, where it would count the log twice.
func (t *topics) addOffsetsTopic(journal *topic) {
	p := *journal
	p.name, p.id, p.groupOffsets = internaltable.ConsumerOffsets, TopicID(t.state, journal.def.Stream.Id|1<<63), true
	p.origin, p.partitions = p.id, catalog.CoordinatorPartitions(t.state)
	p.layout = ring.Topic{Partitions: p.partitions, Cluster: p.partitions}
	p.def = &internalv1.StreamDef{Stream: journal.def.Stream, Internal: true, Configs: map[string]string{"cleanup.policy": "compact"}}
	t.byName[p.name], t.byID[p.id] = &p, &p
}

// listed returns the topics that a client gets when it asks for all.
func (c *client) listed(t *topics) (out []*topic) {
	if offsets := t.byName[internaltable.ConsumerOffsets]; offsets != nil && c.sees(offsets) {
		out = append(out, offsets)
	}
	for _, p := range t.all {
		if !p.internal && c.sees(p) {
			out = append(out, p)
		}
	}
	return out
}

// offsetsBody converts a batch of the journal.
func offsetsBody(b *logformat.Batch) ([]byte, error) {
	raw, err := b.Raw(nil)
	if err != nil {
		return nil, err
	}
	// The batch keeps its span even if no record is left, so that the consumer advances.
	head := recordbatch.Plain(recordbatch.None)
	r := recordbatch.Record{Timestamp: b.TimeMicros / 1000}
	head.LastOffsetDelta, head.BaseTimestamp, head.MaxTimestamp = int32(b.Count)-1, r.Timestamp, r.Timestamp
	var out recordbatch.Builder
	out.Reset(head)
	it := formats.NewIter(raw)
	for ; it.Next(); r.OffsetDelta++ {
		key, _ := it.Key()
		if r.Key, r.Value = offsetsRecord(key, it.Value(), r.Timestamp); r.Key != nil {
			out.Add(&r)
		}
	}
	if err := it.Err(); err != nil {
		return nil, err
	}
	return out.Body()
}

// offsetsRecord converts an entry. The key is nil for an entry that Kafka has no record for, and the value is nil for a deletion.
// The offsets of a transaction appear when it commits, because it writes them again then.
func offsetsRecord(entryKey, entry []byte, millis int64) (key, value []byte) {
	kind, name, at, _, ok := parseGroupKey(entryKey)
	if !ok || entryKey[0] != groupPrefix || strings.HasPrefix(name, ownPrefix) {
		return nil, nil
	}
	switch kind {
	case keyOffset:
		key = (&kmsg.OffsetCommitKey{Version: offsetKeyVersion, Group: name, Topic: at.topic, Partition: at.partition}).AppendTo(nil)
		o := &internalv1.GroupOffset{}
		if proto.Unmarshal(entry, o) != nil {
			return nil, nil
		}
		value = (&kmsg.OffsetCommitValue{Version: valueVersion, Offset: o.Offset, LeaderEpoch: o.LeaderEpoch, Metadata: string(o.Metadata), CommitTimestamp: o.CommittedMs}).AppendTo(nil)
	case keyMembers:
		key = (&kmsg.GroupMetadataKey{Version: groupKeyVersion, Group: name}).AppendTo(nil)
		g := &internalv1.GroupRecord{}
		if proto.Unmarshal(entry, g) != nil || g.Consumers != nil || len(g.Members) > 0 && !g.Assigned {
			return nil, nil
		}
		value = groupMetadata(g, millis).AppendTo(nil)
	}
	if len(entry) == 0 {
		value = nil
	}
	return key, value
}

func groupMetadata(g *internalv1.GroupRecord, millis int64) *kmsg.GroupMetadataValue {
	out := &kmsg.GroupMetadataValue{
		Version: valueVersion, ProtocolType: g.ProtocolType, Generation: g.Generation, Protocol: optional(g.Protocol), Leader: optional(g.Leader), CurrentStateTimestamp: millis,
	}
	for _, m := range g.Members {
		member := kmsg.GroupMetadataValueMember{
			MemberID: m.Id, InstanceID: optional(m.Instance), ClientID: m.Client, ClientHost: m.Host,
			RebalanceTimeoutMillis: int32(m.RebalanceMs), SessionTimeoutMillis: int32(m.SessionMs), Assignment: m.Assignment,
		}
		for _, p := range m.Protocols {
			if p.Name == g.Protocol {
				member.Subscription = p.Metadata
			}
		}
		out.Members = append(out.Members, member)
	}
	return out
}
