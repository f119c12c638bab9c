package kafka

import (
	"cmp"
	"crypto/sha256"
	"slices"
	"sync"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/internaltable"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/ring"
)

// topicID is a topic's UUID.
type topicID = [16]byte

// topics are the topics and brokers of one state of the cluster, indexed. They never change.
type topics struct {
	state    *internalv1.ClusterState
	maxBatch int      // bytes that a batch may have unless its topic says less
	all      []*topic // by name; internal ones too
	byName   map[string]*topic
	byID     map[topicID]*topic
	byOrigin map[topicID]*topic                // those that have been renamed
	byLog    map[ids.StreamID]*topic           // by each lane
	brokers  map[ids.NodeID]*internalv1.Member // those with a number that may serve
	away     map[ids.NodeID]bool               // who holds replicas of which none is in sync, nor leads: a node that is down or new

	subscriptions func() map[string]map[*topic]subscription // see indexSubscriptions
}

// notTopic tells what to take instead of something that has a name in SQL and isn't a topic: a stream that reads a topic's records, or a plain view.
// Empty: nothing has the name, or a topic.
func (t *topics) notTopic(name string) string {
	for _, def := range t.state.GetStreams() {
		if def.Stream.Name == name && def.Stream.Log != 0 && def.Stream.Topic.GetLaneOf() == 0 {
			if of := t.byLog[ids.StreamID(def.Stream.Log)]; of != nil {
				return "the topic that it reads, " + of.name
			}
		}
	}
	for _, v := range t.state.GetPlainViews() {
		if v.Name == name {
			return "a materialized view of the same query"
		}
	}
	if other := t.taken(name); other != "" {
		return "another name, because a " + other + " already has this one"
	}
	return ""
}

// taken tells what has a name that no topic can have beside it, and can't be read as one; empty: nothing.
func (t *topics) taken(name string) string {
	switch {
	case slices.ContainsFunc(t.state.GetSinks(), func(s *internalv1.SinkDef) bool { return s.Name == name }):
		return "sink"
	case name != "" && slices.ContainsFunc(t.state.GetQueues(), func(q *internalv1.QueueDef) bool { return q.Name == name }):
		return "queue"
	case slices.ContainsFunc(t.state.GetSequences(), func(s *internalv1.SequenceDef) bool { return s.Name == name }):
		return "sequence"
	case slices.ContainsFunc(t.state.GetTypes(), func(s *internalv1.TypeDef) bool { return s.Name == name }):
		return "type"
	}
	return ""
}

// topic is a stream as Kafka's clients see it.
type topic struct {
	of           *topics
	name         string
	id           topicID // changes with the name, because clients that send it still keep their state by name
	origin       topicID // the ID before any rename, with which offsets are committed
	def          *internalv1.StreamDef
	partitions   int
	internal     bool   // the cluster's own, or a coordinator's
	view         uint64 // the id of the view whose changes it has; 0: it is a stream or table
	table        bool   // its records need keys, each in the partition that is the key's
	groupOffsets bool   // it is internaltable.ConsumerOffsets
	layout       ring.Topic
	logs         []ids.StreamID // by lane

	maxBatch   int  // bytes, with its frame
	appendTime bool // records get the time at which they are appended, whatever their producer says
	keyed      bool // records without a key have no meaning
}

func newTopics(st *internalv1.ClusterState, maxBatch int) *topics {
	t := &topics{state: st, maxBatch: maxBatch, byName: map[string]*topic{}, byID: map[topicID]*topic{}, byOrigin: map[topicID]*topic{}, byLog: map[ids.StreamID]*topic{}, brokers: map[ids.NodeID]*internalv1.Member{}}
	for _, m := range st.GetMembers() {
		if m.Broker > 0 && m.Kafka != "" && m.State != internalv1.MemberState_MEMBER_STATE_REMOVED && m.State != internalv1.MemberState_MEMBER_STATE_DEAD {
			t.brokers[ids.NodeID(m.Id)] = m
		}
	}
	t.away, t.subscriptions = whoIsAway(st), sync.OnceValue(t.indexSubscriptions)
	views := viewNames(st)
	for _, def := range st.GetStreams() {
		// An alias has no records of its own, and a lane is a part of its stream.
		view, changes := views[def.Stream.Topic.GetLaneOf()]
		if def.Stream.Log != 0 || def.Stream.Topic.GetLaneOf() != 0 && !changes {
			continue
		}
		p := t.topic(st, def)
		p.configure(maxBatch)
		if changes {
			p.name, p.view = view, def.Stream.Topic.LaneOf
		}
		for _, log := range p.logs {
			t.byLog[log] = p
		}
		if p.name == internaltable.ConsumerOffsets {
			continue // earlier versions created it as an ordinary topic; SQL still sees that one
		}
		t.all = append(t.all, p)
		t.byName[p.name], t.byID[p.id] = p, p
		if p.id != p.origin {
			t.byOrigin[p.origin] = p
		}
		if p.internal && p.name == internaltable.KafkaState {
			t.addOffsetsTopic(p)
		}
	}
	slices.SortFunc(t.all, func(a, b *topic) int { return cmp.Compare(a.name, b.name) })
	return t
}

// whoIsAway goes by the partitions: a node that is down leads none at once, while it is called dead only seconds later.
func whoIsAway(st *internalv1.ClusterState) map[ids.NodeID]bool {
	away := map[ids.NodeID]bool{}
	for _, p := range st.GetPartitions() {
		for _, id := range p.Replicas {
			if _, known := away[ids.NodeID(id)]; !known {
				away[ids.NodeID(id)] = true
			}
		}
		for _, id := range p.InSync {
			away[ids.NodeID(id)] = false
		}
		away[ids.NodeID(p.Primary)] = false
	}
	return away
}

func (t *topics) topic(st *internalv1.ClusterState, def *internalv1.StreamDef) *topic {
	layout := catalog.Layout(st, def.Stream)
	p := &topic{
		of: t, name: def.Stream.Name, id: TopicID(st, def.Stream.Id), def: def, partitions: layout.Partitions, layout: layout,
		internal: def.Internal, table: len(def.Stream.PrimaryKey) > 0, logs: []ids.StreamID{ids.StreamID(def.Stream.Id)},
	}
	if p.origin = p.id; def.Renames > 0 {
		p.id = idOf(string(p.origin[:]), uint64(def.Renames))
	}
	for _, id := range def.Stream.Topic.GetLanes() {
		p.logs = append(p.logs, ids.StreamID(id))
	}
	return p
}

// idOf is a topic's UUID: the same as long as it exists, and another one for a topic that is made anew.
func idOf(cluster string, stream uint64) (id topicID) {
	sum := sha256.New()
	sum.Write([]byte(cluster))
	sum.Write([]byte{0, byte(stream >> 56), byte(stream >> 48), byte(stream >> 40), byte(stream >> 32), byte(stream >> 24), byte(stream >> 16), byte(stream >> 8), byte(stream)})
	copy(id[:], sum.Sum(nil))
	id[6], id[8] = id[6]&0x0f|0x80, id[8]&0x3f|0x80 // version 8 of RFC 9562: as its maker likes
	return id
}

// find returns a topic by its name or, where that is empty, by its id; nil: there is none.
func (t *topics) find(name string, id topicID) *topic {
	if name != "" {
		return t.byName[name]
	}
	return t.byID[id]
}

// dropped reports whether a log has been dropped. IDs are never reused, so a higher one than any so far means that the state is outdated, as it is
// while a node replays the Raft log at startup.
func (t *topics) dropped(log uint64) bool {
	return t.byLog[ids.StreamID(log)] == nil && log < t.state.GetNextObjectId()
}

// has tells whether the topic has a partition i.
func (t *topic) has(i int32) bool { return i >= 0 && int(i) < t.partitions }

// place returns where partition i of the topic is: the cluster's partition, and the log in it.
func (t *topic) place(i int) (p ids.PartitionID, stream ids.StreamID) {
	p, lane := t.layout.Place(i)
	return p, t.logs[lane]
}

// config returns the cluster's partition in which partition i of the topic is.
func (t *topic) config(i int) *internalv1.PartitionConfig {
	p, _ := t.layout.Place(i)
	return t.of.state.Partitions[p]
}

// leader returns the broker that partition i of the topic is asked for, and since which epoch; broker -1: there is none now.
func (t *topic) leader(i int) (broker, epoch int32) {
	c := t.config(i)
	if m := t.of.brokers[ids.NodeID(c.Primary)]; m != nil {
		return m.Broker, int32(c.Epoch)
	}
	return -1, int32(c.Epoch)
}

// TopicID is the id by which Kafka's protocol knows a stream: not that of another one that gets its name later, and the same after a restore.
func TopicID(st *internalv1.ClusterState, stream uint64) [16]byte {
	return idOf(cmp.Or(st.TopicsClusterId, st.ClusterId), stream)
}
