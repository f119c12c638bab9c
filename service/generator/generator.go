package generator

import (
	"context"
	"iter"
	"math"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/lifetime"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/datagen"
	"github.com/millrace/millrace/record/formats"
)

const (
	// generateRecords bounds the records of one generated batch.
	generateRecords = 8000
	// generateAhead bounds the batches of a partition that the slowest view has not consumed.
	generateAhead = 4
	// generateLook is how often a stream without a rate checks the progress of its views. generatePace is how often a stream with a rate
	// appends.
	generateLook = 2 * time.Millisecond
	generatePace = 10 * time.Millisecond
)

// Ticks reports the newest tick, and asks the leader to issue ticks quickly.
type Ticks interface {
	LastTick() (ids.Tick, time.Time)
	AwaitTicks() (unseen ids.Tick)
}

// Logs are the logs on this node.
type Logs interface {
	End(ids.PartitionID, ids.StreamID) (replica.LogEnd, error)
	Append(partition.AppendRequest, func(replica.AppendResult, error))
}

// Views reports the tick up to which all views have consumed a stream, and whether any view reads it.
type Views interface {
	Taken(ids.StreamID) (ids.Tick, bool)
}

// Deps is what a Generator needs.
type Deps struct {
	Self    ids.NodeID
	Applied *catalogcache.Applied
	Scope   *lifetime.Scope
	Coord   Ticks
	Logs    Logs
	Views   Views
}

// Generator appends to generated streams in the partitions whose primary is here. A batch contains only a record count, and the records follow
// from their offsets. After a crash or a handover, the new primary therefore simply continues at the end of the log.
type Generator struct {
	Deps
	wake chan struct{} // buffered: there is a new catalog, or an append has finished

	mu      sync.Mutex
	streams []*internalv1.StreamDef
	lanes   map[laneID]*generatorLane
}

// generatorLane is the state of one stream in one partition.
type generatorLane struct {
	shares  datagen.Shares
	epoch   uint64
	waiting bool      // for the result of an append
	ended   bool      // all records have been generated
	refused time.Time // when an append last failed
	// given are the batches that the views are not known to have consumed, and taken is their first offset.
	given []givenBatch
	taken ids.Offset
}

type givenBatch struct {
	tick ids.Tick
	end  ids.Offset
}

// laneID names a stream in one partition.
type laneID struct {
	stream    ids.StreamID
	partition ids.PartitionID
}

// New returns a Generator that appends nothing until Run is called.
func New(d Deps) *Generator {
	return &Generator{Deps: d, wake: make(chan struct{}, 1), lanes: map[laneID]*generatorLane{}}
}

// Configure receives a new catalog. It does not block.
func (g *Generator) Configure(c *catalogcache.Snapshot) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.streams = c.Generated()
	for id := range g.lanes {
		if c.Streams[id.stream] == nil {
			delete(g.lanes, id)
		}
	}
	g.Wake()
}

// Wake makes the generator check its streams again, for example because a view has begun to read one.
func (g *Generator) Wake() {
	select {
	case g.wake <- struct{}{}:
	default:
	}
}

// Run generates records until ctx ends.
func (g *Generator) Run(ctx context.Context) error {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-g.wake:
		case <-timer.C:
		}
		timer.Stop()
		if pause := g.round(); pause > 0 {
			timer.Reset(pause)
		}
	}
}

// round advances every lane once. It returns the delay until the next round, or 0 if only a new catalog or a finished append can change
// anything.
func (g *Generator) round() (pause time.Duration) {
	c := g.Applied.Snapshot()
	if c == nil {
		return 0
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	dues := make([]due, len(g.streams))
	perRound := map[uint64]bool{} // the distinct round sizes of the streams that views read
	for i, s := range g.streams {
		if dues[i] = g.due(s, c); dues[i].read {
			perRound[dues[i].perRound] = true
		}
	}
	together := uint64(0)
	for n := range perRound {
		together += n
	}
	for i, s := range g.streams {
		for p, l := range g.lanesHere(s, c) {
			if again := l.advance(g, s, p, dues[i], together); again > 0 && (pause == 0 || again < pause) {
				pause = again
			}
		}
	}
	return pause
}

// due limits all partitions of a stream: by the number of events if it has a rate, and otherwise by the progress of its views.
type due struct {
	events   uint64
	read     bool       // whether any view reads the stream
	taken    ids.Offset // in the slowest local partition
	perRound uint64
}

func (g *Generator) due(s *internalv1.StreamDef, c *catalogcache.Snapshot) due {
	src := s.Stream.Source
	if src.Rate > 0 {
		now, _ := g.Coord.LastTick()
		return due{events: datagen.Due(uint64(max(now, ids.Tick(s.CreatedTick)))-s.CreatedTick, src.Rate)}
	}
	tick, read := g.Views.Taken(ids.StreamID(s.Stream.Id))
	d := due{taken: math.MaxUint64}
	for _, l := range g.lanesHere(s, c) {
		if !l.ended {
			d.read, d.taken, d.perRound = read, min(d.taken, l.takenAt(tick)), l.shares.PerRound()
		}
	}
	return d
}

// lanesHere returns a stream's lanes in the partitions whose primary is here.
func (g *Generator) lanesHere(s *internalv1.StreamDef, c *catalogcache.Snapshot) iter.Seq2[ids.PartitionID, *generatorLane] {
	return func(yield func(ids.PartitionID, *generatorLane) bool) {
		for _, p := range c.State.Partitions[:c.PartitionsOf(s.Stream)] {
			if ids.NodeID(p.Primary) == g.Self && !yield(ids.PartitionID(p.Id), g.lane(s, p)) {
				return
			}
		}
	}
}

// lane returns a stream's lane in a partition. It is reset in each epoch, because another node may have appended meanwhile.
func (g *Generator) lane(s *internalv1.StreamDef, p *internalv1.PartitionConfig) *generatorLane {
	id := laneID{ids.StreamID(s.Stream.Id), ids.PartitionID(p.Id)}
	l := g.lanes[id]
	if l == nil || l.epoch != p.Epoch {
		l = &generatorLane{epoch: p.Epoch}
		l.shares, _ = datagen.NewShares(s.Stream.Source) // validated by CREATE STREAM
		g.lanes[id] = l
	}
	return l
}

// advance appends a batch if one is due, and returns the delay until the next check.
//
// Streams without a rate advance in step, by the same number of rounds; together is the number of records per round in all of them. With equal
// record counts instead, auctions would arrive long before their bids, and a join would find its state evicted from the cache.
func (l *generatorLane) advance(g *Generator, s *internalv1.StreamDef, p ids.PartitionID, d due, together uint64) time.Duration {
	if l.waiting || l.ended {
		return 0
	}
	if left := retry.Soon - time.Since(l.refused); left > 0 {
		return left
	}
	id := ids.StreamID(s.Stream.Id)
	end, err := g.Logs.End(p, id)
	if err != nil || !end.Established {
		return retry.Soon
	}
	all := l.shares.All(p)
	if l.ended = uint64(end.End) >= all; l.ended {
		return 0
	}
	limit, batch, pause := all, uint64(generateRecords), generatePace
	switch {
	case s.Stream.Source.Rate > 0:
		limit = l.shares.Of(p, d.events)
	case !d.read:
		return 0 // a new view wakes the generator
	default:
		if len(l.given) == 0 && l.taken == 0 && end.End > 0 {
			l.given = []givenBatch{{end.LastTick, end.End}} // appended in an earlier epoch or process
		}
		batch = batch / together * d.perRound
		limit, pause = min(limit, uint64(d.taken)+generateAhead*batch), generateLook
		g.Coord.AwaitTicks() // views consume nothing before the next tick
	}
	limit = min(limit, uint64(end.End)+batch)
	if limit < all {
		limit -= limit % l.shares.PerRound()
	}
	if limit <= uint64(end.End) {
		return pause
	}
	l.append(g, s.Stream, p, end.End, uint32(limit-uint64(end.End)))
	return 0
}

// takenAt returns the number of records that views have consumed once they have completed a tick.
func (l *generatorLane) takenAt(tick ids.Tick) ids.Offset {
	for len(l.given) > 0 && l.given[0].tick <= tick {
		l.taken, l.given = l.given[0].end, l.given[1:]
	}
	return l.taken
}

// append appends a batch to the log. The caller holds g.mu.
func (l *generatorLane) append(g *Generator, def *streamv1.Stream, p ids.PartitionID, base ids.Offset, count uint32) {
	l.waiting = true
	payload := formats.GeneratedPayload(count)
	req := partition.AppendRequest{
		Partition: p, Stream: ids.StreamID(def.Id), Generated: true, Base: base,
		Batch: &millracev1.Batch{
			Partition: uint32(p), Count: count, UncompressedBytes: uint32(len(payload)), Crc32C: formats.Checksum(payload), Payload: payload,
		},
	}
	g.Scope.Go(func() { // the callback may run synchronously, and it locks g.mu
		g.Logs.Append(req, func(res replica.AppendResult, err error) {
			g.mu.Lock()
			l.waiting = false
			switch {
			case err != nil:
				l.refused = time.Now()
			case def.Source.Rate == 0:
				l.given = append(l.given, givenBatch{res.Tick, res.BaseOffset + ids.Offset(res.Count)})
			}
			g.mu.Unlock()
			g.Wake()
		})
	})
}
