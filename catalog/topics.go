package catalog

import (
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
	"github.com/millrace/millrace/proto/streamv1"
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

// lanesOf returns the number of a topic's lanes, excluding the topic's own log.
func lanesOf(t *millracev1.Topic) int {
	if t == nil {
		return 0
	}
	return ring.TopicOf(t).Lanes() - 1
}

// addLanes adds a stream's missing lanes. def must be in the state and not yet published. For a stream over a topic, of lists that topic's lanes.
func addLanes(w *workingState, cmd header, def *internalv1.StreamDef, of []uint64) error {
	s := def.Stream
	missing := lanesOf(s.Topic) - len(s.Topic.GetLanes())
	if missing <= 0 {
		return nil
	}
	lanes := 0
	for _, d := range w.st.Streams {
		if isLane(d) {
			lanes++
		}
	}
	switch objs := len(objects(w.st)); {
	case objs+lanes+missing > objectLimit(w.st):
		return fault.New(fault.Exhausted, "%q would have %d partitions, and each group of %d beyond the first %d counts as one object; there are %d such "+
			"objects, including streams, tables and views, and the limit is %d", s.Name, s.Topic.Partitions, w.st.PartitionCount, w.st.PartitionCount, objs+lanes, objectLimit(w.st))
	case proto.Size(def)*(1+lanesOf(s.Topic)) > maxDefinition:
		return fault.New(fault.TooLarge, "%d partitions are too many for %q, whose definition has %d bytes", s.Topic.Partitions, s.Name, proto.Size(def))
	}
	for range missing {
		id := w.ids.take()
		number := len(s.Topic.Lanes) + 1
		s.Topic.Lanes = append(s.Topic.Lanes, id)
		lane := &internalv1.StreamDef{CreatedTick: cmd.Tick, Stream: &streamv1.Stream{Id: id, Topic: &millracev1.Topic{Lane: uint32(number)}}}
		if number <= len(of) {
			lane.Stream.Log = of[number-1]
		}
		w.st.Streams = append(slices.Clip(w.st.Streams), lane) // Clip protects the published array
	}
	setLanes(w, def)
	return nil
}

// setLanes derives the definitions of a stream's existing lanes from its own. The caller must have cloned the list of streams.
func setLanes(w *workingState, def *internalv1.StreamDef) {
	for i, id := range def.Stream.Topic.GetLanes() {
		at := streamIndex(w.st, id)
		old := w.st.Streams[at]
		s := proto.CloneOf(def.Stream)
		s.Id, s.Log = id, old.Stream.Log
		s.Topic.Lanes, s.Topic.LaneOf, s.Topic.Lane = nil, def.Stream.Id, uint32(i+1)
		w.st.Streams[at] = &internalv1.StreamDef{Stream: s, CreatedTick: old.CreatedTick, Internal: def.Internal, Configs: def.Configs, Renames: def.Renames}
	}
}

func alterTopic(w *workingState, cmd header, res *internalv1.CommandResult, c *internalv1.AlterTopic) error {
	o, err := objectToAlter(w.st, res, c.Name, kindStream, false)
	if err != nil {
		return err
	}
	at := streamIndex(w.st, o.id)
	old := w.st.Streams[at]
	if old.Stream.Log != 0 {
		return fault.SQL(fault.Invalid, sqlWrongObjectType, "stream %q reads topic %q; alter the topic instead", c.Name, w.st.Streams[streamIndex(w.st, old.Stream.Log)].Stream.Name)
	}
	def := editStream(old)
	if err := setConfigs(def, c.Set, c.Unset); err != nil {
		return err
	}
	res.ObjectId = o.id
	if old.ForQueue && (c.Partitions > 1 || IsCompactedTopic(def)) { // the queue matches deletions with earlier insertions
		return errChangeStream(old, "widen or compact")
	}
	if c.Partitions != 0 {
		if err := addPartitions(w, cmd, o, def, c.Partitions); err != nil {
			return err
		}
	}
	if !proto.Equal(old, def) {
		setStream(w, at, def)
	}
	return nil
}

// addPartitions raises the partition count of a topic and of the streams over it.
func addPartitions(w *workingState, cmd header, o object, def *internalv1.StreamDef, n uint32) error {
	s := def.Stream
	have := uint32(StreamWidth(w.st, s))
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
	if cmd.has(topicExtents) {
		s.Topic.Extents = ring.TopicOf(s.Topic).Widened(int(n), CurrentPartitions(w.st), ids.Tick(max(cmd.Tick, 1))).Extents
	}
	s.Topic.Partitions = n
	// A view's plan depends on the set of lanes. Without extents, its watermark cannot tell when a partition was added.
	timeless := !cmd.has(topicExtents)
	planned := lanesOf(s.Topic) > len(s.Topic.Lanes) || timeless && s.WatermarkColumn != ""
	var aliases []uint64
	for _, d := range w.st.Streams {
		if d.Stream.Log == o.id {
			aliases = append(aliases, d.Stream.Id)
			planned = planned || timeless && d.Stream.WatermarkColumn != ""
		}
	}
	if planned {
		if err := checkNoPlannedReaders(w.st, o, aliases, n); err != nil {
			return err
		}
	}
	// Store the definition first, because addLanes counts objects and copies its columns.
	setStream(w, streamIndex(w.st, o.id), def)
	if err := addLanes(w, cmd, def, nil); err != nil {
		return err
	}
	for _, id := range aliases {
		alias := editStream(w.st.Streams[streamIndex(w.st, id)])
		lanes := alias.Stream.Topic.GetLanes()
		alias.Stream.Topic = proto.CloneOf(s.Topic)
		alias.Stream.Topic.Lanes = lanes
		setStream(w, streamIndex(w.st, id), alias)
		if err := addLanes(w, cmd, alias, s.Topic.Lanes); err != nil {
			return err
		}
	}
	return nil
}

// checkNoPlannedReaders rejects new partitions for a topic that a materialized view or an alert reads.
func checkNoPlannedReaders(st *internalv1.ClusterState, o object, aliases []uint64, n uint32) error {
	readers := depgraph.Of(st).Dependents(depgraph.Query, append(slices.Clip(aliases), o.id)...)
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
