package queues

import (
	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/queues/ledger"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
)

// noOffset is above all offsets.
const noOffset = ^ids.Offset(0)

// ShardID names a shard.
type ShardID struct {
	Queue     uint64
	Partition uint32 // of the stream
	Redriven  bool   // the stream is the queue's dead-letter stream
}

func shardIDOf(m *internalv1.QueueShard) ShardID {
	return ShardID{m.GetQueue(), m.GetPartition(), m.GetRedriven()}
}

func (id ShardID) message() *internalv1.QueueShard {
	return &internalv1.QueueShard{Queue: id.Queue, Partition: id.Partition, Redriven: id.Redriven}
}

// Number identifies a shard among those of its queue.
func (id ShardID) Number() uint64 {
	if id.Redriven {
		return uint64(id.Partition)<<1 | 1
	}
	return uint64(id.Partition) << 1
}

// ShardOf is the inverse of ShardID.Number.
func ShardOf(queue, number uint64) ShardID { return ShardID{queue, uint32(number >> 1), number&1 != 0} }

// place is a log in a partition of the cluster.
type place struct {
	partition ids.PartitionID
	log       ids.StreamID
}

// layout has the queues of one catalog. It is immutable.
type layout struct {
	catalog *catalogcache.Snapshot // nil before the node has one
	queues  map[uint64]*queue
	places  map[ShardID]place
	hosted  map[ids.PartitionID][]ShardID
	holders map[place][]ShardID // the shards that delay the retention of a log
}

// queue is a definition with everything that it refers to.
type queue struct {
	def      *internalv1.QueueDef
	settings *internalv1.QueueOptions
	options  ledger.Options
	stream   *internalv1.StreamDef
	shards   []ShardID
	nodes    []ids.NodeID // the primaries of the shards
	byNode   map[ids.NodeID][]ShardID

	compacted bool // its log has gaps
}

func (q *queue) optionsOf(id ShardID) ledger.Options {
	o := q.options
	o.Follows = q.stream.ForQueue && id.Redriven
	// Followers are found again by their keys, and the key of an Avro record is unknown until its schema has been admitted.
	o.Folds = o.Ordered && !q.stream.ForQueue && q.stream.Stream.Avro == nil
	return o
}

func (s *Service) layout() *layout {
	c := s.Applied.Snapshot()
	if l := s.layouts.Load(); l != nil && l.catalog == c {
		return l
	}
	l := &layout{catalog: c, queues: map[uint64]*queue{}, places: map[ShardID]place{}, hosted: map[ids.PartitionID][]ShardID{}, holders: map[place][]ShardID{}}
	if c == nil {
		return l
	}
	for _, def := range c.State.Queues {
		o := def.Options
		if def.ShareGroup != "" {
			o = s.ShareOptions(c.State, def.ShareGroup)
		}
		q := &queue{def: def, settings: o, stream: c.Streams[ids.StreamID(def.Stream)], byNode: map[ids.NodeID][]ShardID{}, options: ledger.Options{
			LockTimeout: o.GetLockTimeoutUs(), Backoff: o.GetBackoffUs(), MaxBackoff: o.GetMaxBackoffUs(), MaxAttempts: o.GetMaxAttempts(),
			MaxInFlight: int(o.GetMaxInFlight()), Ordered: o.GetOrdered(), Delays: o.GetDeliverAt() != "" || o.GetDelayUs() > 0, DeadLetters: def.DeadLetters != 0,
			Paused: def.Paused,
		}}
		q.compacted = len(q.stream.Stream.PrimaryKey) > 0 || catalog.IsCompactedTopic(c.Streams[ids.StreamID(c.LogOf(q.stream.Stream).Id)])
		l.queues[def.Id] = q
		if l.addShards(q, q.stream.Stream, false); def.RedriveTick != 0 {
			l.addShards(q, c.Streams[ids.StreamID(def.DeadLetters)].Stream, true)
		}
	}
	s.layouts.Store(l)
	return l
}

func (l *layout) addShards(q *queue, stream *streamv1.Stream, redriven bool) {
	for i := range l.catalog.PartitionsOf(stream) {
		p, log, _ := l.catalog.Place(stream, i)
		id, at, node := ShardID{q.def.Id, uint32(i), redriven}, place{p, log}, primaryOf(l.catalog, p)
		if q.byNode[node] == nil {
			q.nodes = append(q.nodes, node)
		}
		q.shards, q.byNode[node] = append(q.shards, id), append(q.byNode[node], id)
		l.places[id], l.hosted[p] = at, append(l.hosted[p], id)
		if q.def.ShareGroup == "" {
			l.holders[at] = append(l.holders[at], id)
		}
	}
}

// streamOf returns the stream that has the records of a shard.
func (l *layout) streamOf(q *queue, id ShardID) *internalv1.StreamDef {
	if id.Redriven {
		return l.catalog.Streams[ids.StreamID(q.def.DeadLetters)]
	}
	return q.stream
}

// dropped reports whether a queue no longer exists. IDs are never reused, so a higher ID means that this catalog is outdated.
func (l *layout) dropped(queue uint64) bool {
	return l.catalog != nil && l.queues[queue] == nil && queue < l.catalog.State.NextObjectId
}

func (l *layout) queue(id uint64) (*queue, error) {
	if q := l.queues[id]; q != nil {
		return q, nil
	}
	return nil, l.errUnknown(id)
}

func (l *layout) place(id ShardID) (place, error) {
	if at, ok := l.places[id]; ok {
		return at, nil
	}
	return place{}, l.errUnknown(id.Queue)
}

func (l *layout) errUnknown(queue uint64) error {
	if l.dropped(queue) {
		return fault.SQL(fault.NotFound, "42P01", "the queue has been dropped")
	}
	return fault.New(fault.Unavailable, "this node does not know the queue's partitions yet; retry")
}
