package catalog

import (
	"bytes"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/ring"
)

// A stream's partition count may differ from the cluster's, and ring.Topic maps one to the other. If several of its partitions share a cluster
// partition, all but the first are stored in lanes. A lane is an unnamed stream that is changed and dropped together with its topic.

// MaxTopicPartitions bounds the partitions of one topic. Its lanes also count towards the limit on objects.
const MaxTopicPartitions = 10_000

// maxConfigs bounds the Kafka settings of one topic, in bytes.
const maxConfigs = 64 << 10

// DefaultRetention is the default retention of topics in microseconds, as in Kafka.
const DefaultRetention = 7 * 24 * 3600 * 1_000_000

// ReasonFewerPartitions means that a command would reduce a topic's partition count.
const ReasonFewerPartitions = "FEWER_PARTITIONS"

func isLane(s *internalv1.StreamDef) bool { return s.Stream.Topic.GetLaneOf() != 0 }

func (a *application) stream(id uint64) int {
	return indexByID(a.st.Streams, id, streamID)
}

// addStream adds a stream and its lanes to the state. The stream already has its ID.
func (a *application) addStream(def *internalv1.StreamDef) error {
	if err := setConfigs(def, def.Configs, nil); err != nil {
		return err
	}
	s, cluster := def.Stream, a.st.PartitionCount
	var of *millracev1.Topic // the topic whose records this stream reads
	switch n := uint32(a.newWidth(def)); {
	case s.Log != 0:
		at := a.stream(s.Log)
		if at < 0 {
			return fault.SQL(fault.NotFound, sqlUndefined, "the topic of stream %q was dropped concurrently; run the statement again", s.Name)
		}
		if from := a.st.Streams[at].Stream; len(from.PrimaryKey) > 0 || from.Source != nil || from.Log != 0 || isLane(a.st.Streams[at]) || a.st.Streams[at].ChangelogOf != 0 {
			return fault.SQL(fault.Invalid, sqlWrongObjectType, "stream %q cannot read the records of %q, which is not a topic", s.Name, from.Name)
		}
		of = a.st.Streams[at].Stream.Topic
		s.Topic = proto.CloneOf(of)
		s.EventTimesTick = uint64(Layout(a.st, s).WidenedAfter()) // it had no watermark that the added partitions could inherit
	case n == cluster, def.Internal && s.Topic == nil, s.Source != nil && s.Topic == nil:
		s.Topic = DirectTopic(a.st, int(n))
	case n > MaxTopicPartitions:
		return fault.New(fault.Invalid, "invalid number of partitions %d for %q: use 1 to %d", n, s.Name, MaxTopicPartitions)
	case s.Source != nil:
		return fault.SQL(fault.Unsupported, "0A000", "stream %q has a source, so it is always created with the cluster's %d partitions", s.Name, cluster)
	default:
		s.Topic = &millracev1.Topic{Partitions: n, ClusterPartitions: cluster, Shift: uint32(s.Id % uint64(cluster))}
	}
	if s.Topic != nil {
		s.Topic.Lanes = nil
	}
	a.st.Streams = append(slices.Clip(a.st.Streams), def)
	return a.addLanes(def, of.GetLanes())
}

// lanesOf returns the number of a topic's lanes, excluding the topic's own log.
func lanesOf(t *millracev1.Topic) int {
	if t == nil {
		return 0
	}
	return ring.TopicOf(t).Lanes() - 1
}

// addLanes adds a stream's missing lanes. def must be in the state and not yet published. For a stream over a topic, of lists that topic's lanes.
func (a *application) addLanes(def *internalv1.StreamDef, of []uint64) error {
	s := def.Stream
	missing := lanesOf(s.Topic) - len(s.Topic.GetLanes())
	if missing <= 0 {
		return nil
	}
	lanes := 0
	for _, d := range a.st.Streams {
		if isLane(d) {
			lanes++
		}
	}
	switch objs := len(objects(a.st)); {
	case objs+lanes+missing > a.objectLimit():
		return fault.New(fault.Exhausted, "%q would have %d partitions, and each group of %d beyond the first %d counts as one object; there are %d such "+
			"objects, including streams, tables and views, and the limit is %d", s.Name, s.Topic.Partitions, a.st.PartitionCount, a.st.PartitionCount, objs+lanes, a.objectLimit())
	case proto.Size(def)*(1+lanesOf(s.Topic)) > maxDefinition:
		return fault.New(fault.TooLarge, "%d partitions are too many for %q, whose definition has %d bytes", s.Topic.Partitions, s.Name, proto.Size(def))
	}
	for range missing {
		id := a.st.NextObjectId
		a.st.NextObjectId++
		number := len(s.Topic.Lanes) + 1
		s.Topic.Lanes = append(s.Topic.Lanes, id)
		lane := &internalv1.StreamDef{CreatedTick: a.cmd.Tick, Stream: &millracev1.Stream{Id: id, Topic: &millracev1.Topic{Lane: uint32(number)}}}
		if number <= len(of) {
			lane.Stream.Log = of[number-1]
		}
		a.st.Streams = append(slices.Clip(a.st.Streams), lane) // Clip protects the published array
	}
	a.setLanes(def)
	return nil
}

// setStream stores a changed definition at an index, and updates the stream's lanes.
func (a *application) setStream(at int, def *internalv1.StreamDef) {
	maps.DeleteFunc(def.ConstraintComments, func(name, _ string) bool { return !hasConstraint(def, name) }) // a later constraint with the same name must not inherit the comment
	a.st.Streams = slices.Clone(a.st.Streams)
	a.st.Streams[at] = def
	a.setLanes(def)
	a.changed = true
}

// setLanes derives the definitions of a stream's existing lanes from its own. The caller must have cloned the list of streams.
func (a *application) setLanes(def *internalv1.StreamDef) {
	for i, id := range def.Stream.Topic.GetLanes() {
		at := a.stream(id)
		old := a.st.Streams[at]
		s := proto.CloneOf(def.Stream)
		s.Id, s.Log = id, old.Stream.Log
		s.Topic.Lanes, s.Topic.LaneOf, s.Topic.Lane = nil, def.Stream.Id, uint32(i+1)
		a.st.Streams[at] = &internalv1.StreamDef{Stream: s, CreatedTick: old.CreatedTick, Internal: def.Internal, Configs: def.Configs, Renames: def.Renames}
	}
}

// editStream returns a copy of a stream's definition that the caller may modify.
func editStream(s *internalv1.StreamDef) *internalv1.StreamDef {
	return &internalv1.StreamDef{Stream: proto.CloneOf(s.Stream), CreatedTick: s.CreatedTick, Sql: s.Sql, NextNumber: s.NextNumber,
		Internal: s.Internal, Configs: maps.Clone(s.Configs), Connector: s.Connector, Comments: maps.Clone(s.Comments), NumbersSet: s.NumbersSet,
		Uniques: slices.Clone(s.Uniques), References: slices.Clone(s.References), Temporary: s.Temporary, ConstraintComments: maps.Clone(s.ConstraintComments),
		JsonbColumns: s.JsonbColumns, UncorrectedColumns: s.UncorrectedColumns,
		KeyName: s.KeyName, ChangelogOf: s.ChangelogOf, Widening: s.Widening, LaterFunctions: slices.Clone(s.LaterFunctions), VacuumTick: s.VacuumTick,
		MaxAheadSince: s.MaxAheadSince, Renames: s.Renames, FormerNames: s.FormerNames, TruncatedTick: s.TruncatedTick, ForQueue: s.ForQueue}
}

func (a *application) alterTopic(c *internalv1.AlterTopic) error {
	o, err := a.toAlter(c.Name, kindStream, false)
	if err != nil {
		return err
	}
	at := a.stream(o.id)
	old := a.st.Streams[at]
	if old.Stream.Log != 0 {
		return fault.SQL(fault.Invalid, sqlWrongObjectType, "stream %q reads topic %q; alter the topic instead", c.Name, a.st.Streams[a.stream(old.Stream.Log)].Stream.Name)
	}
	def := editStream(old)
	if err := setConfigs(def, c.Set, c.Unset); err != nil {
		return err
	}
	a.res.ObjectId = o.id
	if old.ForQueue && (c.Partitions > 1 || IsCompactedTopic(def)) { // the queue matches deletions with earlier insertions
		return errChangeStream(old, "widen or compact")
	}
	if c.Partitions != 0 {
		if err := a.addPartitions(o, def, c.Partitions); err != nil {
			return err
		}
	}
	if !proto.Equal(old, def) {
		a.setStream(at, def)
	}
	return nil
}

// truncateStream marks a stream as truncated, so that views and subscriptions know that its logs are incomplete.
func (a *application) truncateStream(c *internalv1.TruncateStream) error {
	o, err := a.toAlter(c.Name, kindStream, false)
	if err != nil {
		return err
	}
	a.res.ObjectId = o.id
	if at := a.stream(o.id); !a.st.Streams[at].Stream.Truncated || c.LastTick > a.st.Streams[at].TruncatedTick {
		def := editStream(a.st.Streams[at])
		def.Stream.Truncated, def.TruncatedTick = true, max(def.TruncatedTick, c.LastTick)
		a.setStream(at, def)
	}
	return nil
}

// vacuumTable requests the compaction of a table's log. The request is stored, so that a new primary continues it.
func (a *application) vacuumTable(c *internalv1.VacuumTable) error {
	at := a.stream(c.Log)
	if at < 0 {
		return fault.New(fault.NotFound, "the table has been dropped")
	}
	def := editStream(a.st.Streams[at])
	def.VacuumTick = max(def.VacuumTick, a.cmd.Tick)
	a.setStream(at, def)
	return nil
}

// addPartitions raises the partition count of a topic and of the streams over it.
func (a *application) addPartitions(o object, def *internalv1.StreamDef, n uint32) error {
	s := def.Stream
	have := uint32(StreamWidth(a.st, s))
	switch {
	case n == have:
		return nil
	case n < have:
		return fault.New(fault.Invalid, "topic %q has %d partitions, and the number can only be increased", o.name, have).WithReason(ReasonFewerPartitions)
	case n > MaxTopicPartitions:
		return fault.New(fault.Invalid, "invalid number of partitions %d for %q: use at most %d", n, o.name, MaxTopicPartitions)
	case s.Source != nil:
		return fault.SQL(fault.Unsupported, "0A000", "stream %q is generated, and its events depend on its %d partitions; create a new stream to use more", o.name, have)
	}
	if s.Topic == nil {
		s.Topic = &millracev1.Topic{Partitions: have, ClusterPartitions: have}
	}
	if a.cmd.Version > release02 { // earlier releases continued the formula of the first partitions
		s.Topic.Extents = ring.TopicOf(s.Topic).Widened(int(n), CurrentPartitions(a.st), ids.Tick(max(a.cmd.Tick, 1))).Extents
	}
	s.Topic.Partitions = n
	// A view's plan depends on the set of lanes. Without extents, its watermark cannot tell when a partition was added.
	timeless := a.cmd.Version <= release02
	planned := lanesOf(s.Topic) > len(s.Topic.Lanes) || timeless && s.WatermarkColumn != ""
	var aliases []uint64
	for _, d := range a.st.Streams {
		if d.Stream.Log == o.id {
			aliases = append(aliases, d.Stream.Id)
			planned = planned || timeless && d.Stream.WatermarkColumn != ""
		}
	}
	if planned {
		if err := a.checkNoPlannedReaders(o, aliases, n); err != nil {
			return err
		}
	}
	// Store the definition first, because addLanes counts objects and copies its columns.
	a.setStream(a.stream(o.id), def)
	if err := a.addLanes(def, nil); err != nil {
		return err
	}
	for _, id := range aliases {
		alias := editStream(a.st.Streams[a.stream(id)])
		lanes := alias.Stream.Topic.GetLanes()
		alias.Stream.Topic = proto.CloneOf(s.Topic)
		alias.Stream.Topic.Lanes = lanes
		a.setStream(a.stream(id), alias)
		if err := a.addLanes(alias, s.Topic.Lanes); err != nil {
			return err
		}
	}
	return nil
}

// checkNoPlannedReaders rejects new partitions for a topic that a materialized view or an alert reads.
func (a *application) checkNoPlannedReaders(o object, aliases []uint64, n uint32) error {
	readers := a.graph().Dependents(depgraph.Query, append(slices.Clip(aliases), o.id)...)
	users := describe(slices.DeleteFunc(readers, func(n depgraph.Node) bool { return !n.IsMaterialized() || n.Hidden() }))
	if len(users) == 0 {
		return nil
	}
	return fault.SQL(fault.Conflict, sqlDependents, "%q cannot be changed to %d partitions while these objects read it: %s; drop them, add the partitions, and create them again",
		o.name, n, strings.Join(users, ", ")).WithReason(ReasonDependents)
}

// setConfigs changes a topic's Kafka settings, and copies the retention settings into the stream's own fields. The proposer has validated the names and
// values.
func setConfigs(def *internalv1.StreamDef, set map[string]string, unset []string) error {
	for _, name := range []string{"retention.ms", "retention.bytes"} {
		if _, isSet := set[name]; isSet || slices.Contains(unset, name) {
			delete(def.Configs, RetentionSuspended)
		}
	}
	for _, name := range unset {
		delete(def.Configs, name)
		switch name {
		case "retention.ms":
			def.Stream.RetentionUs = DefaultRetention
		case "retention.bytes":
			def.Stream.RetentionBytes = 0
		}
	}
	size := 0
	for name, value := range set {
		if def.Configs == nil {
			def.Configs = map[string]string{}
		}
		def.Configs[name] = value
		if name != "retention.ms" && name != "retention.bytes" {
			continue
		}
		n, err := strconv.ParseInt(value, 10, 64)
		if err != nil {
			return fault.New(fault.Invalid, "%s of %q is %q, not a number", name, def.Stream.Name, OneLine(value))
		}
		if n == 0 { // 0 means immediately in Kafka, but never in the stream's fields
			n = 1
		}
		if name == "retention.bytes" {
			def.Stream.RetentionBytes = max(n, 0)
		} else if def.Stream.RetentionUs = 0; n > 0 && n <= math.MaxInt64/1000 {
			def.Stream.RetentionUs = n * 1000
		}
	}
	for name, value := range def.Configs {
		size += len(name) + len(value)
	}
	if size > maxConfigs {
		return fault.New(fault.TooLarge, "the configs of %q have %d bytes, but the limit is %d", def.Stream.Name, size, maxConfigs)
	}
	return nil
}

// registerBroker records a member's Kafka address, and assigns its permanent broker ID.
func (a *application) registerBroker(r *internalv1.RegisterBroker) error {
	_, m := FindMember(a.st, r.Id)
	switch {
	case m == nil:
		return fault.New(fault.NotFound, "no member has the id %s", OneLine(r.Id)).WithReason(ReasonUnknownMember)
	case m.State == removed:
		return fault.New(fault.Conflict, "node %q was removed from the cluster", m.Name).WithReason(ReasonMemberRemoved)
	case len(r.Kafka) > MaxAddress:
		return fault.New(fault.Invalid, "node %q: addresses must have 1 to %d bytes", m.Name, MaxAddress)
	}
	a.res.Member = m
	if m.Broker != 0 && m.Kafka == r.Kafka {
		return nil
	}
	m = cloneMember(m)
	if m.Broker == 0 {
		a.st.LastBroker++
		m.Broker = a.st.LastBroker
	}
	m.Kafka = r.Kafka
	a.setMember(m)
	a.res.Member = m
	return nil
}

// takeProducerIDs allocates the next Kafka producer IDs, starting at 1.
func (a *application) takeProducerIDs(c *internalv1.TakeProducerIds) error {
	if AwaitsFirstTick(a.st) { // see endLostTicks
		return errNoTickYet()
	}
	first := max(a.st.NextProducerId, 1)
	if c.Count == 0 || first > math.MaxInt64-int64(c.Count) {
		return fault.New(fault.Exhausted, "cannot allocate %d producer IDs after %d", c.Count, first)
	}
	a.res.FirstNumber, a.st.NextProducerId, a.changed = first, first+int64(c.Count), true
	return nil
}

// Limits on Kafka's quotas, credentials and broker settings, all of which every node stores.
const (
	maxEntities    = 10_000
	maxEntityBytes = 2048 // per entity, including its key
)

// setKafkaEntities stores and deletes entities atomically. An empty value deletes one.
func (a *application) setKafkaEntities(c *internalv1.SetKafkaEntities) error {
	kept := slices.Clone(a.st.KafkaEntities)
	for _, e := range c.Entities {
		if size := len(e.Key) + len(e.Value); size > maxEntityBytes {
			return fault.New(fault.TooLarge, "%.40s... has %d bytes, but the limit is %d", OneLine(e.Key), size, maxEntityBytes)
		}
		i, found := slices.BinarySearchFunc(kept, e.Key, func(e *internalv1.KafkaEntity, key string) int { return strings.Compare(e.Key, key) })
		switch {
		case len(e.Value) == 0 && found:
			kept = slices.Delete(kept, i, i+1)
		case len(e.Value) == 0:
		case found:
			kept[i] = &internalv1.KafkaEntity{Key: e.Key, Value: bytes.Clone(e.Value)}
		default:
			kept = slices.Insert(kept, i, &internalv1.KafkaEntity{Key: e.Key, Value: bytes.Clone(e.Value)})
		}
	}
	if len(kept) > maxEntities {
		return fault.New(fault.Exhausted, "the limit of %d quotas and credentials has been reached", maxEntities)
	}
	a.st.KafkaEntities, a.changed = kept, true
	return nil
}
