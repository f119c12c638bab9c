package catalog

import (
	"cmp"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

// streamIndex returns the index of the stream, lane or table's log with an ID, or -1.
func streamIndex(st *internalv1.ClusterState, id uint64) int {
	return indexByID(st.Streams, id, streamID)
}

func streamID(s *internalv1.StreamDef) uint64 { return s.Stream.Id }

// StreamByID returns a stream or a table's log, or nil.
func StreamByID(st *internalv1.ClusterState, id uint64) *internalv1.StreamDef {
	if at := indexByID(st.GetStreams(), id, streamID); at >= 0 {
		return st.Streams[at]
	}
	return nil
}

func createStream(w *workingState, cmd header, res *internalv1.CommandResult, c *internalv1.CreateStream) error {
	if c.Def == nil || c.Def.Stream == nil {
		return fault.New(fault.Invalid, "the stream has no definition")
	}
	if c.Def.ChangelogOf != 0 {
		if done, err := checkChangeStream(w.st, res, c.Def); done {
			return err
		}
	}
	if viewIndex(w.st, c.Def.ChangelogOf) < 0 || viewObject(w.st, c.Def.ChangelogOf).name != c.Def.Stream.Name { // a changelog must not displace its own relation
		displaceBuiltInAlert(w, cmd, res, c.Def.Stream.Name)
	}
	id, done, err := newObject(w, cmd, res, kindStream, c.Def.Stream.Name, proto.Size(c.Def), c.IfNotExists)
	if done {
		return err
	}
	withholdExposing(w.st, w.privileges, cmd, c.Def.Stream.Name, cmp.Or(c.Def.ChangelogOf, c.Def.Stream.Log))
	def := proto.CloneOf(c.Def)
	def.Stream.Id, def.CreatedTick = id, cmd.Tick
	allowAltitudes(cmd, def.Stream.Reading, def.Stream.Columns)
	shortenReals(cmd, def.Stream.Reading, def.Stream.Columns)
	if err := checkConnector(w.st, def.Stream.Name, def.Connector); err != nil {
		return err
	}
	if def.ChangelogOf != 0 && !def.ForQueue {
		ownChangeStream(w.st, w.privileges, def)
	}
	before := depgraph.Of(w.st) // checkNamesResolve needs the graph without the stream
	if err := addStream(w, cmd, def); err != nil {
		return err
	}
	return checkNamesResolve(w.st, cmd, before, id)
}

// addStream adds a stream and its lanes to the state. The stream already has its ID.
func addStream(w *workingState, cmd header, def *internalv1.StreamDef) error {
	if err := setConfigs(def, def.Configs, nil); err != nil {
		return err
	}
	s, cluster := def.Stream, w.st.PartitionCount
	var of *millracev1.Topic // the topic whose records this stream reads
	switch n := uint32(newWidth(w.st, def)); {
	case s.Log != 0:
		at := streamIndex(w.st, s.Log)
		if at < 0 {
			return fault.SQL(fault.NotFound, sqlUndefined, "the topic of stream %q was dropped concurrently; run the statement again", s.Name)
		}
		if from := w.st.Streams[at].Stream; len(from.PrimaryKey) > 0 || from.Source != nil || from.Log != 0 || isLane(w.st.Streams[at]) || w.st.Streams[at].ChangelogOf != 0 {
			return fault.SQL(fault.Invalid, sqlWrongObjectType, "stream %q cannot read the records of %q, which is not a topic", s.Name, from.Name)
		}
		of = w.st.Streams[at].Stream.Topic
		s.Topic = proto.CloneOf(of)
		s.EventTimesTick = uint64(Layout(w.st, s).WidenedAfter()) // it had no watermark that the added partitions could inherit
	case n == cluster, def.Internal && s.Topic == nil, s.Source != nil && s.Topic == nil:
		s.Topic = DirectTopic(w.st, int(n))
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
	w.st.Streams = append(slices.Clip(w.st.Streams), def)
	return addLanes(w, cmd, def, of.GetLanes())
}

// editStream returns a copy of a stream's definition that the caller may modify.
func editStream(s *internalv1.StreamDef) *internalv1.StreamDef {
	return &internalv1.StreamDef{Stream: proto.CloneOf(s.Stream), CreatedTick: s.CreatedTick, Sql: s.Sql, NextNumber: s.NextNumber,
		Internal: s.Internal, Configs: maps.Clone(s.Configs), Connector: s.Connector, Comments: maps.Clone(s.Comments), NumbersSet: s.NumbersSet,
		Uniques: slices.Clone(s.Uniques), References: slices.Clone(s.References), Temporary: s.Temporary, ConstraintComments: maps.Clone(s.ConstraintComments),
		JsonbColumns: s.JsonbColumns, UncorrectedColumns: s.UncorrectedColumns, Unmigrated: s.Unmigrated,
		KeyName: s.KeyName, ChangelogOf: s.ChangelogOf, Widening: s.Widening, LaterFunctions: slices.Clone(s.LaterFunctions), VacuumTick: s.VacuumTick,
		MaxAheadSince: s.MaxAheadSince, Renames: s.Renames, FormerNames: s.FormerNames, TruncatedTick: s.TruncatedTick, ForQueue: s.ForQueue,
		Truncated: s.Truncated}
}

// setStream stores a changed definition at an index, and updates the stream's lanes.
func setStream(w *workingState, at int, def *internalv1.StreamDef) {
	maps.DeleteFunc(def.ConstraintComments, func(name, _ string) bool { return !hasConstraint(def, name) }) // a later constraint with the same name must not inherit the comment
	w.st.Streams = slices.Clone(w.st.Streams)
	w.st.Streams[at] = def
	setLanes(w, def)
	w.changed = true
}

// truncateStream marks a stream as truncated, so that views and subscriptions know that its logs are incomplete.
func truncateStream(w *workingState, res *internalv1.CommandResult, c *internalv1.TruncateStream) error {
	o, err := objectToAlter(w.st, res, c.Name, kindStream, false)
	if err != nil {
		return err
	}
	res.ObjectId = o.id
	if at := streamIndex(w.st, o.id); !w.st.Streams[at].Stream.Truncated || c.LastTick > w.st.Streams[at].TruncatedTick {
		def := editStream(w.st.Streams[at])
		def.Stream.Truncated, def.TruncatedTick = true, max(def.TruncatedTick, c.LastTick)
		def.Truncated = cmp.Or(proto.CloneOf(c.Truncated), def.Truncated)
		setStream(w, at, def)
	}
	return nil
}
