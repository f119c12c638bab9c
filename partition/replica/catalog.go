package replica

import (
	"cmp"
	"maps"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/ring"
)

// Next returns the catalog of a later state. was is the state of c, or nil if c is empty.
func (c *Catalog) Next(was, st *internalv1.ClusterState) *Catalog {
	if was == nil || was.Version != st.Version || was.PartitionCount != st.PartitionCount || was.Replicas != st.Replicas || was.Archive != st.Archive ||
		!catalog.SameErasures(was, st) {
		next := NewCatalog(st)
		next.NoteWidenings(c, st.Index)
		next.NoteRedefinitions(c, st.Index)
		return next
	}
	next, streams := *c, catalog.Changes(was.Streams, st.Streams)
	next.NextID, next.insertOnly = max(c.NextID, ids.StreamID(st.NextObjectId)), insertOnlyTables(st)
	if len(streams) > 0 {
		next.Streams = maps.Clone(c.Streams)
	}
	for _, s := range streams {
		id := ids.StreamID(s.ID)
		if s.New == nil {
			delete(next.Streams, id)
			continue
		}
		if next.Streams[id], next.NextID = s.New, max(next.NextID, id+1); gainedPartitions(s.Old, s.New) {
			next.widenedAt = st.Index
		}
	}
	next.updateDefinitions(streams, catalog.Changes(was.Views, st.Views), st.Index)
	next.setTableLocks(st.TableLocks)
	return &next
}

// NewCatalog extracts the catalog from a cluster state.
func NewCatalog(st *internalv1.ClusterState) *Catalog {
	c := &Catalog{Streams: make(map[ids.StreamID]*internalv1.StreamDef, len(st.Streams)), NextID: ids.StreamID(st.NextObjectId), target: int(st.Replicas)}
	for _, s := range st.Streams {
		c.Streams[ids.StreamID(s.Stream.Id)] = s
		c.NextID = max(c.NextID, ids.StreamID(s.Stream.Id)+1)
	}
	c.Cluster, c.Archive = st.ClusterId, st.Archive
	c.insertOnly = insertOnlyTables(st)
	c.updateDefinitions(catalog.Changes(nil, st.Streams), catalog.Changes(nil, st.Views), 0)
	c.setTableLocks(st.TableLocks)
	c.noteErasures(st)
	c.originalWidth = uint32(catalog.OriginalPartitions(st))
	return c
}

// Catalog is the part of a cluster state that replicas use. It must not change once a replica has received it.
type Catalog struct {
	Streams map[ids.StreamID]*internalv1.StreamDef
	NextID  ids.StreamID // IDs from here on may exist without this node's knowledge
	target  int          // replicas a partition should have

	Cluster string
	Archive *internalv1.ArchiveDef // nil: none

	masks    map[maskedLog]logformat.Masks
	erasures map[maskedLog]uint64 // see LogVersion.Erasures

	insertOnly map[ids.StreamID]bool // see insertOnlyTables

	definitions map[ids.StreamID]*definition
	tableLocks  []*internalv1.TableLock
	redefinedAt uint64 // the highest definition.since or TableLock.Index

	originalWidth uint32 // of a log without a Topic
	widenedAt     uint64 // a Raft index that is not below that of any log's widening; 0: no log has been widened
}

// Dropped reports whether a stream has been dropped. IDs are never reused.
func (c *Catalog) Dropped(s ids.StreamID) bool {
	s = logformat.OwnerOf(s)
	return s < c.NextID && c.Streams[s] == nil
}

// LogOf returns the log that has a stream's records; 0 if the stream is unknown.
func (c *Catalog) LogOf(stream ids.StreamID) ids.StreamID {
	def := c.Streams[stream]
	switch {
	case def == nil:
		return 0
	case def.Stream.Log != 0:
		return ids.StreamID(def.Stream.Log)
	}
	return stream
}

// tables returns the logs among the given ones that belong to tables.
func (c *Catalog) tables(logs []ids.StreamID) (out []ids.StreamID) {
	for _, s := range logs {
		if len(c.Streams[s].GetStream().GetPrimaryKey()) > 0 {
			out = append(out, s)
		}
	}
	return out
}

// Uploads reports whether a stream's batches are uploaded to the archive.
func (c *Catalog) Uploads(s ids.StreamID) bool {
	return c.Archive != nil && !c.Archive.ReadOnly && catalog.Uploaded(c.Streams[s])
}

// Seals reports whether a stream gets column files. Generated records are expensive to decode and rarely queried, like those of internal
// streams. Compaction would keep changing the files of tables and compacted topics.
func (c *Catalog) Seals(s ids.StreamID) bool {
	def := c.Streams[s]
	return def != nil && !def.Internal && def.Stream.Source == nil && len(def.Stream.PrimaryKey) == 0 &&
		!catalog.IsCompactedTopic(c.Streams[c.LogOf(s)])
}

// WidthOf returns the number of partitions of a log.
func (c *Catalog) WidthOf(def *internalv1.StreamDef) uint32 {
	return cmp.Or(def.GetStream().GetTopic().GetPartitions(), c.originalWidth)
}

// hasPartition reports whether a log has a partition in the cluster's partition p.
func (c *Catalog) hasPartition(def *internalv1.StreamDef, p ids.PartitionID) bool {
	if t := def.Stream.Topic; t != nil {
		_, ok := ring.TopicOf(t).Partition(p, int(t.Lane))
		return ok
	}
	return uint32(p) < c.originalWidth
}

// NoteWidenings compares the catalog of a Raft index with its predecessor, so that widened logs wait for a later tick. Call it before
// Replica.Apply.
func (c *Catalog) NoteWidenings(before *Catalog, index uint64) {
	c.widenedAt = before.widenedAt
	for s, def := range c.Streams {
		if gainedPartitions(before.Streams[s], def) {
			c.widenedAt = index
		}
	}
}

// gainedPartitions reports whether a log has been widened between two definitions. old is nil if the log is new.
func gainedPartitions(old, def *internalv1.StreamDef) bool {
	return wasWidened(def) && def.Stream.Topic.Partitions != old.GetStream().GetTopic().GetPartitions()
}

// ForgetDropped deletes the entries of dropped streams from a map.
func ForgetDropped[V any](byStream map[ids.StreamID]V, c *Catalog) {
	maps.DeleteFunc(byStream, func(s ids.StreamID, _ V) bool { return c.Dropped(s) })
}
