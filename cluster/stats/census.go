package stats

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/catalog/depgraph"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
)

// Census is what the nodes report about the streams and views of the cluster.
type Census struct {
	Trimmed map[uint64]bool // the streams from which records have been removed
	Removed map[uint64]Removed
	Records map[uint64]uint64 // the number that each stream retains
	Views   map[uint64]*ViewTotals
	Missing int // the number of partitions for which no node has answered

	scope []uint64 // see Within
}

// Removed describes the records that a stream has lost.
type Removed struct {
	Records uint64
	Tick    uint64 // see internalv1.StreamStats.RemovedTick
}

// CensusOf evaluates the statistics of all nodes.
func CensusOf(c *catalogcache.Snapshot, nodes []*internalv1.StatsResponse) Census {
	census := Census{Trimmed: TrimmedStreams(c, nodes), Removed: map[uint64]Removed{}, Records: map[uint64]uint64{}, Views: map[uint64]*ViewTotals{}, Missing: c.Partitions()}
	for _, node := range nodes {
		census.Missing -= len(node.Partitions)
		AddViews(census.Views, node)
		for _, s := range node.Streams {
			census.Records[c.Whole(s.Stream)] += s.Records
			if sum := census.Removed[c.Whole(s.Stream)]; s.Removed > 0 {
				census.Removed[c.Whole(s.Stream)] = Removed{sum.Records + s.Removed, max(sum.Tick, s.RemovedTick)}
			}
		}
	}
	return census
}

// ScopeOf returns a value for StatsRequest.Objects: some objects, everything that they read, and the lanes of all these.
func ScopeOf(c *catalogcache.Snapshot, objects ...uint64) (scope []uint64) {
	for _, n := range c.Graph.Required(depgraph.Reads|depgraph.Calls, objects...) {
		scope = append(scope, n.ID)
	}
	owners := scope // sorted
	for _, lane := range c.Lanes() {
		if _, ok := slices.BinarySearch(owners, lane.Stream.Topic.LaneOf); ok {
			scope = append(scope, lane.Stream.Id)
		}
	}
	slices.Sort(scope)
	return slices.Compact(scope)
}

// Within returns the census of a request whose Objects were the result of ScopeOf.
func (census Census) Within(scope []uint64) Census {
	census.scope = scope
	return census
}

// Covers reports whether all partitions have answered for a stream.
func (census Census) Covers(stream uint64) bool {
	_, asked := slices.BinarySearch(census.scope, stream)
	return census.Missing <= 0 && (asked || len(census.scope) == 0)
}

// MayBeTrimmed returns a function that looks a stream up in Trimmed. Unless the census covers the stream, it also returns true if the definition
// allows records to be removed.
func (census Census) MayBeTrimmed(c *catalogcache.Snapshot) func(stream uint64) bool {
	return func(id uint64) bool {
		s := c.Streams[ids.StreamID(id)].GetStream()
		return census.Trimmed[id] || !census.Covers(id) && (s.GetTruncated() || s.GetRetentionUs() > 0 || s.GetRetentionBytes() > 0)
	}
}

// LostInputs returns the inputs of a view that have lost rows by a tick. trimmed says whether a stream has.
func LostInputs(c *catalogcache.Snapshot, def *internalv1.ViewDef, trimmed func(stream uint64) bool, tick uint64) (out []uint64) {
	for _, id := range depgraph.InputsOf(def) {
		lost := trimmed(id) || trimmed(c.Streams[ids.StreamID(id)].GetStream().GetLog())
		if input := c.Objects[ids.StreamID(id)]; input != nil {
			retention := uint64(input.Plan.Retention)
			lost = retention > 0 && OldestInput(c, id)+retention < tick
		}
		if lost {
			out = append(out, id)
		}
	}
	return out
}

// OldestInput returns the earliest tick at which a relation or any of its inputs was created. None of its rows is older.
func OldestInput(c *catalogcache.Snapshot, id uint64) uint64 {
	oldest := c.Views[ids.StreamID(id)].GetCreatedTick()
	for _, n := range c.Graph.Required(depgraph.Query, id) {
		oldest = min(oldest, cmp.Or(c.Views[ids.StreamID(n.ID)].GetCreatedTick(), c.Streams[ids.StreamID(n.ID)].GetCreatedTick(), oldest))
	}
	return oldest
}

// NewestRemoved returns a time that a column of the removed records does not exceed, or math.MaxInt64. log has the records of the stream.
// The bound also covers the records that expire within margin.
func NewestRemoved(stream, log *internalv1.StreamDef, column string, removed Removed, margin time.Duration) int64 {
	s, expires := stream.Stream, log.Stream.RetentionUs > 0 || log.Stream.RetentionBytes > 0
	arrival := int64(removed.Tick)
	if expires {
		arrival += margin.Microseconds()
	}
	switch t := log.Truncated; {
	case catalog.IsCompactedTopic(log):
		return math.MaxInt64
	case column == plan.ColArrival || column == plan.ColTick:
		return arrival
	case column != s.WatermarkColumn:
		return math.MaxInt64
	case stream == log && t != nil && removed.Records <= t.Records && !mayExpireWithin(log, margin):
		return t.EventTime
	}
	return NewestEventTime(stream, arrival)
}

// NewestEventTime returns an event time that no record of a stream exceeds if it has arrived by a tick, or math.MaxInt64.
func NewestEventTime(stream *internalv1.StreamDef, tick int64) int64 {
	ahead := []int64{stream.Stream.MaxAheadUs}
	for _, schema := range stream.Stream.Schemas {
		ahead = append(ahead, schema.MaxAheadUs)
	}
	if slices.Contains(ahead, 0) {
		return math.MaxInt64
	}
	return tick + slices.Max(ahead)
}

// mayExpireWithin reports whether retention could remove a record that was appended after the last TRUNCATE within margin.
func mayExpireWithin(log *internalv1.StreamDef, margin time.Duration) bool {
	s := log.Stream
	return s.RetentionBytes > 0 || s.RetentionUs > 0 && int64(log.TruncatedTick)+s.RetentionUs < time.Now().Add(margin).UnixMicro()
}
