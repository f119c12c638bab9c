package catalogcache

import (
	"cmp"
	"maps"
	"slices"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/ring"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// A stream's partitions are the cluster's, or those of a topic, which lie in them as ring.Topic says. Users know the first kind and the second by
// the same word, so that numbers are translated where they come in and go out.

// IsLane tells whether a stream is a part of another one, and no object of its own.
func IsLane(s *internalv1.StreamDef) bool { return s.Stream.Topic.GetLaneOf() != 0 }

// LogOf returns the stream whose log has the records of def: itself, but for an alias.
func (c *Snapshot) LogOf(def *streamv1.Stream) *streamv1.Stream {
	if s := c.Streams[ids.StreamID(def.Id)]; s != nil { // it may have got more partitions since
		def = s.Stream
	}
	if s := c.Streams[ids.StreamID(def.Log)]; def.Log != 0 && s != nil {
		def = s.Stream
	}
	return def
}

// RecordsOf returns the id of the log that has a stream's records: its own, but for an alias and its lanes.
func RecordsOf(def *streamv1.Stream) ids.StreamID { return ids.StreamID(cmp.Or(def.Log, def.Id)) }

// AlwaysDecodes tells that a stream has no dead letters: its records are made here, or are taken as they are.
func AlwaysDecodes(def *streamv1.Stream) bool {
	return def.Source != nil || def.Format == formats.Raw
}

// OriginalPartitions returns the partition count with which the cluster was created.
func (c *Snapshot) OriginalPartitions() int { return catalog.OriginalPartitions(c.State) }

// Width returns the number of partitions of a stream, table or materialized view.
func (c *Snapshot) Width(o *sql.Object) int {
	if o.Kind == syntax.ObjectStream {
		return c.PartitionsOf(o.Stream)
	}
	return c.ViewWidth(o.ID)
}

// ViewWidth returns the width of a view, or of a table's rows.
func (c *Snapshot) ViewWidth(id uint64) int {
	return catalog.ViewWidth(c.State, c.Views[ids.StreamID(id)])
}

// ViewPartitions returns the cluster's partition for each slot of a view, or of a table's rows.
func (c *Snapshot) ViewPartitions(id uint64) []ids.PartitionID {
	return catalog.ViewPartitions(c.State, c.Views[ids.StreamID(id)])
}

// RowPartition returns the cluster's partition that has the rows of a view or table with a partition key.
func (c *Snapshot) RowPartition(id uint64, key []byte) ids.PartitionID {
	def := c.Views[ids.StreamID(id)]
	return catalog.SlotPartition(def, ids.Slot(ring.Partition(key, catalog.ViewWidth(c.State, def))))
}

// PartitionsOf returns the width of a stream, or of a table's log.
func (c *Snapshot) PartitionsOf(def *streamv1.Stream) int {
	return catalog.StreamWidth(c.State, c.LogOf(def))
}

// Place returns the cluster partition and the log that store partition i of a stream.
func (c *Snapshot) Place(def *streamv1.Stream, i int) (p ids.PartitionID, log ids.StreamID, ok bool) {
	def = c.LogOf(def)
	layout := catalog.Layout(c.State, def)
	if i < 0 || i >= layout.Partitions {
		return 0, 0, false
	}
	p, lane := layout.Place(i)
	if lane == 0 {
		return p, ids.StreamID(def.Id), true
	}
	return p, ids.StreamID(def.Topic.Lanes[lane-1]), true
}

// Whole returns the id of the stream that a lane is of, or id.
func (c *Snapshot) Whole(id uint64) uint64 {
	if s := c.Streams[ids.StreamID(id)]; s != nil && IsLane(s) {
		return s.Stream.Topic.LaneOf
	}
	return id
}

// LogsOf returns the logs that a relation's rows come from.
func (c *Snapshot) LogsOf(kind plan.ScanKind, object uint64) map[uint64]bool {
	if kind != plan.ScanView {
		if def := c.Streams[ids.StreamID(object)]; def != nil {
			return map[uint64]bool{uint64(RecordsOf(def.Stream)): true}
		}
		return nil
	}
	o := c.Objects[ids.StreamID(object)]
	switch {
	case o == nil:
		return nil
	case o.Kind == syntax.ObjectTable:
		return map[uint64]bool{o.Stream.Id: true}
	}
	out := map[uint64]bool{}
	for i := range o.Plan.Stages {
		for j := range o.Plan.Stages[i].Ops {
			if s := o.Plan.Stages[i].Ops[j].Scan; s != nil && s.Kind != plan.ScanSystem {
				maps.Copy(out, c.LogsOf(s.Kind, s.Object))
			}
		}
	}
	return out
}

// HasTopic reports whether Kafka clients read a view as a topic.
func (c *Snapshot) HasTopic(view uint64) bool {
	return slices.ContainsFunc(c.Lanes(), func(s *internalv1.StreamDef) bool { return s.Stream.Topic.GetLaneOf() == view })
}
