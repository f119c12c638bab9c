package reading

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/chores"
	"github.com/millrace/millrace/internal/ids"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
)

const (
	// maintainEvery is the pause between two passes over the logs.
	maintainEvery = 2 * time.Second
	// quietForBackground is how long a log must have had no appends for its incomplete end to be summarized and sealed.
	quietForBackground = 5 * time.Second
)

// logID names a stream's log in one partition.
type logID struct {
	p      ids.PartitionID
	stream ids.StreamID
}

// RunBackground builds the summaries of the logs that this node leads, the column files of all its logs, and the column copies of
// its tables, until ctx ends.
func (pr Partitions) RunBackground(ctx context.Context, clock *chores.Clock) error {
	pace := &pacer{host: pr.n.host, idle: pr.n.idle, part: pr.n.queries.Governor.BackgroundPart, loadAt: time.Now()}
	summaries, files := &summarizer{n: pr.n, pace: pace}, &sealer{n: pr.n, pace: pace}
	turn := clock.Every(maintainEvery)
	defer turn.Stop()
	defer pr.n.copies.dropAll()
	for turn.Await(ctx) == nil {
		for more := true; more && ctx.Err() == nil; {
			summaries.pass(ctx)
			more = files.pass(ctx)
			more = pr.n.copyTables(ctx, pace) || more
		}
	}
	return nil
}

// userLogs yields the logs of users' streams in the partitions that this node leads, or else has a replica of, until ctx ends.
func (n *reading) userLogs(ctx context.Context, onlyLed bool) iter.Seq2[logID, *millracev1.Stream] {
	return func(yield func(logID, *millracev1.Stream) bool) {
		c := n.catalog()
		for _, part := range c.State.GetPartitions() {
			if ids.NodeID(part.Primary) != n.id && (onlyLed || !slices.Contains(part.Replicas, string(n.id))) {
				continue
			}
			for id, def := range c.Streams {
				// Generated records are expensive to decode and rarely queried, like those of internal streams.
				if def.Internal || def.Stream.Source != nil || len(def.Stream.PrimaryKey) > 0 {
					continue
				}
				if ctx.Err() != nil || !yield(logID{ids.PartitionID(part.Id), id}, def.Stream) {
					return
				}
			}
		}
	}
}

// isQuiet reports whether a log whose last batch has a tick has had no appends for quietForBackground.
func (n *reading) isQuiet(last ids.Tick) bool {
	return ids.Tick(n.host.Time().UnixMicro()) > last+ids.Tick(quietForBackground.Microseconds())
}

// sealableEnd returns the offset below which a log's records are as old as its option seal_after. end is the end of the log.
func (n *reading) sealableEnd(p ids.PartitionID, def *millracev1.Stream, end ids.Offset) ids.Offset {
	log := catalogcache.RecordsOf(def)
	switch age := catalog.SealAfter(n.catalog().Streams[log]); {
	case age == 0:
		return end
	case age > 0:
		if young, err := n.host.OffsetAtTime(p, log, n.host.Time().UnixMicro()-age); err == nil { // after an error, the next pass retries
			return min(young, end)
		}
	}
	return 0
}
