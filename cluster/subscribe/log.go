package subscribe

import (
	"context"
	"errors"
	"slices"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/logrows"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// A stream's records can be followed as the changes of a view are: in whole ticks, those of a transaction at the tick at which it was committed. The
// columns that are asked for come first, then the partition and the offset.

// logBytes is about how much of a log is read at a time, in bytes of its payloads.
const logBytes = 256 << 10

// FollowedLog is a stream whose records are followed with these of its columns.
func FollowedLog(stream *sql.Object, columns record.Schema) *sql.Object {
	return &sql.Object{Kind: syntax.ObjectStream, ID: stream.ID, Name: stream.Name, Stream: stream.Stream,
		Columns: append(slices.Clip(columns), record.Field{Name: plan.ColPartition, Type: record.BigInt}, record.Field{Name: plan.ColOffset, Type: record.BigInt})}
}

// logColumns are the columns that are asked for of a stream that is followed; of a view there are none.
func logColumns(o *sql.Object) []string {
	if o.Kind != syntax.ObjectStream {
		return nil
	}
	out := make([]string, len(o.Columns)-2)
	for i := range out {
		out[i] = o.Columns[i].Name
	}
	return out
}

// logFollower reads one of a stream's logs in a partition of the cluster.
type logFollower struct {
	fo     *Follower
	p      ids.PartitionID
	stream ids.StreamID
	log    ids.StreamID
	number int64 // of the stream's partition
	reader logrows.Reader

	positions bool // see IsPosition

	lane     ids.StreamID // see laneOver
	lastRead ids.Offset   // the length of the last read that was ended by its size
}

// IsPosition reports whether a change of a stream is no record, but only the last offset that has been read in a partition. That offset belongs to a
// transaction's marker, an aborted record or a dead letter. A subscriber that did not pass it would later mistake its removal for lost records.
func IsPosition(rows *record.Delta) bool { return rows != nil && rows.N == 1 && rows.Weight(0) == 0 }

// IsRemoval reports whether a change of a stream is no record, but the last offset that had been removed from a partition when reading began or
// resumed. Reading begins at a tick, so only the subscriber knows whether it has received the records up to that offset.
func IsRemoval(rows *record.Delta) bool { return rows != nil && rows.N == 1 && rows.Weight(0) < 0 }

// logChanges hands over a reader for each log that a stream has in a partition whose primary is here.
func (fo *Follower) logChanges(ctx context.Context, req *internalv1.ChangesRequest, p ids.PartitionID, input func(func(put func(change) error) error)) error {
	c, after := fo.catalog(), ids.Tick(req.AfterTick)
	def := c.Streams[ids.StreamID(req.View)].GetStream()
	if def == nil {
		return fault.New(fault.Unavailable, "the stream is not known yet on one of the nodes; retry").WithRetryAfter(retry.Soon)
	}
	found := false
	for i := range c.PartitionsOf(def) {
		at, log, ok := c.Place(def, i)
		if !ok || at != p {
			continue
		}
		decoder, err := dataflow.NewDecoder(def, append(slices.Clone(req.Columns), plan.ColOffset))
		if err != nil {
			return err
		}
		if def.Avro != nil {
			decoder.AvroSource = fo.cfg.AvroSource(ctx)
		}
		found = true
		f := &logFollower{fo: fo, p: p, stream: ids.StreamID(req.View), log: log, lane: laneOver(c, def, log), number: int64(i), positions: req.Positions}
		f.reader = logrows.Reader{Partition: p, Decoder: decoder, Buffer: &logrows.Buffer{}}
		input(func(put func(change) error) error { return f.follow(ctx, after, put) })
	}
	if !found { // the stream has fewer partitions than the cluster
		input(func(put func(change) error) error { return fo.closings(ctx, p, after, put) })
	}
	return nil
}

// nextClosed waits for a closed tick above one.
func (fo *Follower) nextClosed(ctx context.Context, p ids.PartitionID, after ids.Tick) (closed ids.Tick, err error) {
	err = fo.cfg.Catalog.Await(ctx, func(*catalogcache.Snapshot) (bool, error) {
		var ok bool
		if closed, ok = fo.cfg.Logs.Closed(p); !ok {
			return false, fault.New(fault.NotPrimary, "partition %d has moved; retry", p)
		}
		return closed > after, nil
	})
	return closed, err
}

// closings tells which ticks a partition has closed.
func (fo *Follower) closings(ctx context.Context, p ids.PartitionID, after ids.Tick, put func(change) error) error {
	for {
		closed, err := fo.nextClosed(ctx, p, after)
		if err == nil {
			err = put(change{tick: closed})
		}
		if err != nil {
			return err
		}
		after = closed
	}
}

// follow hands over the records after a tick, until ctx ends or the partition moves.
func (f *logFollower) follow(ctx context.Context, after ids.Tick, put func(change) error) error {
	next, err := f.fo.cfg.Logs.Reader().OffsetAfter(f.p, f.log, after)
	if err != nil {
		return f.fo.cfg.Partitions.Spared(f.p, err)
	}
	if err := f.reportStart(next, after+1, put); err != nil {
		return err
	}
	for {
		closed, err := f.fo.nextClosed(ctx, f.p, after)
		if err != nil {
			return err
		}
		for whole := false; !whole; { // a piece at a time, so that who waits to hand over holds no file of the log
			var found []change
			if next, whole, err = f.read(next, closed, &found); err != nil {
				return err
			}
			for _, c := range found {
				if err := put(c); err != nil {
					return err
				}
			}
		}
		if err := put(change{tick: closed}); err != nil {
			return err
		}
		after = closed
	}
}

// reportStart reports to a subscriber that keeps offsets why reading begins at an offset: the record before it is either too old or removed.
// Any other subscriber gets an error if TRUNCATE or DeleteRecords has removed records of the tick or a later one.
func (f *logFollower) reportStart(next ids.Offset, tick ids.Tick, put func(change) error) error {
	c := f.fo.catalog()
	if next == 0 || !f.positions && tick > c.TruncatedTick(f.stream) {
		return nil
	}
	start, _, err := f.fo.cfg.Logs.Start(f.p, f.log)
	switch {
	case err != nil:
		return f.fo.cfg.Partitions.Spared(f.p, err)
	case !f.positions && start >= next:
		return fault.New(fault.NotFound, "DeleteRecords or TRUNCATE has removed records of stream %q after tick %d; subscribe again without AFTER TICK", c.Streams[f.stream].Stream.Name, tick-1).
			WithReason(partition.ReasonRemoved)
	case !f.positions:
		return nil
	}
	previous := f.position(next - 1)
	if start >= next {
		previous.Weights[0] = -1
	}
	return put(change{tick, previous})
}

// read decodes some records up to a closed tick, and tells where to go on and whether these were all.
func (f *logFollower) read(from ids.Offset, closed ids.Tick, found *[]change) (next ids.Offset, whole bool, err error) {
	bytes, reported := 0, from
	var own error
	defer f.closeColumns()
	cursor := logformat.NewFollowCursor(f.p, f.log, from, closed)
	err = f.fo.cfg.Logs.Read(cursor, func(b *logformat.Batch) (bool, error) {
		rows := record.NewDelta(f.reader.Decoder.Schema(), int(b.Count))
		if own = f.decode(b, rows); own != nil {
			return false, own
		}
		if n := len(*found); rows.N > 0 && n > 0 && (*found)[n-1].tick == b.Tick {
			last := (*found)[n-1].rows
			for i := range last.Cols {
				last.Cols[i].AppendAll(&rows.Cols[i])
			}
			last.N += rows.N
		} else if rows.N > 0 {
			*found = append(*found, change{b.Tick, rows})
		}
		if rows.N > 0 {
			reported = max(reported, ids.Offset(rows.Cols[len(rows.Cols)-1].Ints[rows.N-1])+1)
		}
		bytes += max(len(b.Payload), int(rows.Bytes()), int(b.Count)) // the payload may be compressed or sealed
		return bytes < logBytes, nil
	})
	next = cursor.Next
	if err != nil && !errors.Is(err, own) {
		err = f.fo.cfg.Partitions.Spared(f.p, err)
	}
	if whole = bytes < logBytes; !whole {
		f.lastRead = next - from
	}
	if n := len(*found); f.positions && next > reported && n > 0 {
		*found = append(*found, change{(*found)[n-1].tick, f.position(next - 1)})
	} else if f.positions && next > reported && whole {
		*found = append(*found, change{closed, f.position(next - 1)})
	}
	return next, whole, err
}

// position returns the row that IsPosition describes.
func (f *logFollower) position(offset ids.Offset) *record.Delta {
	columns := f.reader.Decoder.Schema()
	d := widened(columns[:len(columns)-1], &record.Delta{N: 1, Weights: []int64{0}})
	for _, value := range []int64{f.number, int64(offset)} {
		column := record.NewColumn(record.BigInt, 1)
		column.AppendInt(value)
		d.Cols = append(d.Cols, column)
	}
	return d
}

// decode appends the records of a batch, but for those that don't decode: they are the stream's dead letters.
func (f *logFollower) decode(b *logformat.Batch, rows *record.Delta) error {
	if err := f.appendRows(b, rows); err != nil {
		return err
	}
	offsets := len(rows.Cols) - 1
	numbers := record.NewColumn(record.BigInt, rows.N)
	for range rows.N {
		numbers.AppendInt(f.number)
	}
	rows.Cols = append(rows.Cols[:offsets:offsets], numbers, rows.Cols[offsets])
	return nil
}

// FollowLog hands over the records of a stream after a tick until ctx ends, whole ticks in order. When partitions move it goes on where it was.
func (fo *Follower) FollowLog(ctx context.Context, stream *sql.Object, after ids.Tick, to subscriber) error {
	ctx, cancel := fo.cfg.Scope.WhileServing(ctx)
	defer cancel()
	ctx, release := fo.whileFresh(ctx)
	defer release()
	_, positions := to.(positioned)
	covered := &coveredChanges{&scaledChanges{to, stream.Columns}, ctx, fo.cfg.Catalog}
	out := &wholeTicks{to: covered, positions: positions, done: after, every: fo.progressInterval(to)}
	for {
		err := fo.subscribeOnce(ctx, stream, 0, out)
		switch {
		case fo.cfg.Scope.Serving().Err() != nil:
			return reading.Stopping()
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case !fault.Retryable(err):
			return err
		}
		out.drop()
		if err := retry.Pause(ctx, retry.Soon); err != nil {
			return err
		}
	}
}

// awaitColumns fails if a stream lacks some of the columns. It first brings this node's catalog up to date, because they may be new.
func (fo *Follower) awaitColumns(ctx context.Context, stream ids.StreamID, columns []string) error {
	var lacking *internalv1.StreamDef
	_, err := fo.cfg.Catalog.Lookup(ctx, func(c *catalogcache.Snapshot) bool {
		lacking = nil
		if def := c.Streams[stream]; def != nil { // otherwise logChanges has the subscriber retry
			if _, err := dataflow.NewDecoder(def.Stream, columns); err != nil {
				lacking = def
			}
		}
		return lacking == nil
	})
	if err == nil && lacking != nil {
		return columnsChanged(lacking.Stream.Name)
	}
	return err
}
