package logreader

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/peers"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/lifetime"
	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/formats"
)

const (
	// readBytes is about how much is read from a log at a time.
	readBytes = 1 << 20
	// responseRecords and responseBytes bound one response of Read.
	responseRecords = 4096
	responseBytes   = 1 << 20
	// mergeQueue bounds the responses between the partitions' readers and the client.
	mergeQueue = 1
	// readsAtOnce is how many partitions are read concurrently unless the read follows. readTurns is how many of them may hold records in
	// memory.
	readsAtOnce = 4
	readTurns   = 2
)

// AvroSchemas provides the schemas that decode Avro records.
type AvroSchemas interface {
	Source(context.Context) formats.AvroSource
}

// Reader reads logs. It does not check privileges.
type Reader struct {
	Self     ids.NodeID
	Applied  *catalogcache.Applied
	Scope    *lifetime.Scope
	Peers    *peers.Pool
	Logs     *partition.Host
	Reads    *reading.Partitions
	Readers  *reading.Readers // bounds the concurrent reads
	Governor *resource.Governor
	Avro     AvroSchemas
}

// Read passes the records that req selects to send, merging the partitions in no particular order.
func (rd *Reader) Read(ctx context.Context, def *streamv1.Stream, req *millracev1.ReadRequest, send func(*millracev1.ReadResponse) error) error {
	return rd.readAs(ctx, def, req, nil, send)
}

// readAs is Read for a named consumer, unless named is nil.
func (rd *Reader) readAs(ctx context.Context, def *streamv1.Stream, req *millracev1.ReadRequest, named *namedRead, send func(*millracev1.ReadResponse) error) error {
	c := rd.Governor.Start(ctx, resource.Spec{Kind: resource.Statement, Role: access.From(ctx).Role})
	defer c.Close()
	err := rd.read(c, def, req, named, send)
	return cmp.Or(c.Stopped(), err) // it may have lost its place to a reader of another role
}

// awaitPartitions updates the catalog if a client knows of added partitions before this node does.
func (rd *Reader) awaitPartitions(ctx context.Context, def *streamv1.Stream, partitions []uint32, positions []*millracev1.Position) error {
	_, err := rd.Applied.Lookup(ctx, func(c *catalogcache.Snapshot) bool {
		unknown := func(p uint32) bool { return int(p) >= c.PartitionsOf(def) }
		return !slices.ContainsFunc(partitions, unknown) && !slices.ContainsFunc(positions, func(at *millracev1.Position) bool { return unknown(at.Partition) })
	})
	return err
}

func (rd *Reader) read(ctx context.Context, def *streamv1.Stream, req *millracev1.ReadRequest, named *namedRead, send func(*millracev1.ReadResponse) error) error {
	if err := rd.awaitPartitions(ctx, def, req.Partitions, req.Positions); err != nil {
		return err
	}
	requests, err := rd.requests(def, req)
	if err != nil {
		return err
	}
	leave, err := rd.Readers.Enter(ctx)
	if err != nil {
		return err
	}
	defer leave()
	ctx, cancel := rd.Scope.WhileServing(ctx)
	defer cancel()
	g, gctx := errgroup.WithContext(ctx)
	merged := make(chan advance, mergeQueue)
	read := &partitionRead{reader: rd, def: def, dead: req.Dead, turn: make(chan struct{}, readTurns), out: merged}
	if !req.Follow {
		g.SetLimit(readsAtOnce)
	}
	ended := make(chan error, 1)
	go func() {
		start := func(r logRequest) {
			if r.Progress = named != nil; r.Progress {
				_, r.FailIfRemoved = named.gapless[r.number]
			}
			g.Go(rd.Scope.Guarded(func() error { return read.run(gctx, r) }))
		}
		for _, r := range requests {
			start(r)
		}
		if req.Follow && len(req.Partitions) == 0 {
			g.Go(func() error { return rd.followWidening(gctx, def, req, len(requests), start) })
		}
		ended <- g.Wait()
		close(merged)
	}()
	err = pass(send, merged, req.Limit, named)
	cancel()
	for range merged { // unblock the readers, which then see the canceled context
	}
	if rerr := <-ended; err == nil && !errors.Is(rerr, context.Canceled) {
		err = rerr
	}
	switch {
	case errors.Is(err, errLimit):
	case err != nil:
		return err
	case rd.Scope.Serving().Err() != nil:
		return reading.Stopping()
	}
	return named.sendCheckpoint(send)
}

// followWidening starts a read of each partition that a stream gains, until ctx ends. All records of such a partition are newer than the request.
func (rd *Reader) followWidening(ctx context.Context, def *streamv1.Stream, req *millracev1.ReadRequest, width int, start func(logRequest)) error {
	for {
		if rd.Applied.AwaitState(ctx, func(c *catalogcache.Snapshot) bool { return c.PartitionsOf(def) > width }) != nil {
			return nil // the reads of the partitions report why ctx has ended
		}
		requests, err := rd.requests(def, &millracev1.ReadRequest{Follow: true, FromTimeUs: req.FromTimeUs, Positions: req.Positions})
		if err != nil {
			return err
		}
		for ; width < len(requests); width++ {
			start(requests[width])
		}
	}
}

var errLimit = errors.New("limit reached")

// advance is the next step of a partition's reader.
type advance struct {
	resp      *millracev1.ReadResponse // nil: it has only reached an offset
	partition uint32
	next      uint64
}

// pass sends the responses of the partitions' readers, up to limit records; 0 means no limit. named may be nil.
func pass(send func(*millracev1.ReadResponse) error, merged <-chan advance, limit uint64, named *namedRead) (err error) {
	var checkpoints <-chan time.Time
	if named != nil {
		checkpoints = time.Tick(checkpointEvery)
	}
	for left := cmp.Or(limit, math.MaxUint64); err == nil; {
		select {
		case <-checkpoints:
			err = named.sendCheckpoint(send)
		case step, ok := <-merged:
			if !ok {
				return nil
			}
			if resp := step.resp; resp != nil {
				resp.Records = resp.Records[:min(left, uint64(len(resp.Records)))]
				left, step.next = left-uint64(len(resp.Records)), resp.Records[len(resp.Records)-1].Offset+1
				if err = send(resp); err == nil && left == 0 {
					err = errLimit
				}
			}
			named.advance(step.partition, step.next)
		}
	}
	return err
}

// logRequest is the read of one of a stream's partitions.
type logRequest struct {
	number uint32 // the stream's partition
	*internalv1.RecordsRequest
}

// requests splits a read into one per partition.
func (rd *Reader) requests(def *streamv1.Stream, req *millracev1.ReadRequest) ([]logRequest, error) {
	c := rd.Applied.Snapshot()
	total := uint32(c.PartitionsOf(def))
	parts := slices.Clone(req.Partitions)
	if len(parts) == 0 {
		for p := range total {
			parts = append(parts, p)
		}
	}
	slices.Sort(parts)
	parts = slices.Compact(parts)
	out := make([]logRequest, len(parts))
	for i, p := range parts {
		at, log, ok := c.Place(def, int(p))
		if !ok {
			return nil, fault.New(fault.Invalid, "partition %d: stream %q has partitions 0 to %d", p, def.Name, total-1)
		}
		out[i] = logRequest{p, &internalv1.RecordsRequest{
			Stream: uint64(log), Partition: uint32(at), Follow: req.Follow, FromEnd: req.FromEnd, FromTimeUs: req.FromTimeUs,
		}}
		for _, pos := range req.Positions {
			if pos.Partition == p {
				out[i].Offset, out[i].FromEnd, out[i].FromTimeUs = pos.Offset, false, 0
			}
		}
	}
	return out, nil
}

// partitionRead is the state that the readers of a stream's partitions share.
type partitionRead struct {
	reader *Reader
	def    *streamv1.Stream
	dead   bool
	turn   chan struct{} // a semaphore for holding local records in memory
	out    chan<- advance
}

// run sends one partition's records to out. If the partition moves, it resumes at the new primary.
func (r *partitionRead) run(ctx context.Context, req logRequest) error {
	split, err := newSplitter(r.def, req.number, ids.PartitionID(req.Partition), r.dead)
	if err != nil {
		return err
	}
	if split.dead != nil {
		split.dead.AvroSource = r.reader.Avro.Source(ctx)
	}
	started := false
	take := func(b *internalv1.RecordsResponse) error {
		if !started {
			if b.StartOffset > b.EndOffset {
				if err := r.checkOffset(ctx, req); err != nil {
					return err
				}
			}
			// After this, a reconnect resumes at the next offset, however the read began.
			started, req.FromEnd, req.FromTimeUs, req.Offset = true, false, 0, b.StartOffset
		}
		err := split.records(b, req.Offset, func(resp *millracev1.ReadResponse) error {
			return r.put(ctx, advance{resp: resp, partition: req.number})
		}, func(next uint64) { req.Offset = next })
		if err == nil && req.Progress && (b.Count == 0 || r.dead) { // the records show the progress of other batches
			req.Offset = max(req.Offset, b.BaseOffset)
			err = r.put(ctx, advance{partition: req.number, next: req.Offset})
		}
		return err
	}
	for {
		err := r.reader.records(ctx, req.RecordsRequest, r.turn, take)
		if err == nil || !fault.Retryable(err) || ctx.Err() != nil || partition.IsRangeError(err) && !req.Follow {
			return err
		}
		if err := retry.Pause(ctx, retry.Soon); err != nil {
			return err
		}
	}
}

func (r *partitionRead) put(ctx context.Context, step advance) error {
	select {
	case r.out <- step:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// checkOffset rejects a read from beyond the end of a partition, which would skip the records up to its offset.
func (r *partitionRead) checkOffset(ctx context.Context, req logRequest) error {
	// A former primary, or a new one that has not yet contacted the other replicas, knows an earlier end. A read from the end excludes the latter.
	if err := r.reader.Applied.Sync(ctx); err != nil {
		return err
	}
	atEnd := &internalv1.RecordsRequest{Stream: req.Stream, Partition: req.Partition, FromEnd: true}
	return r.reader.records(ctx, atEnd, r.turn, func(b *internalv1.RecordsResponse) error {
		if req.Offset <= b.EndOffset {
			return nil
		}
		return fault.New(fault.Invalid, "partition %d of %q ends at offset %d, so offset %d is out of range; read from an offset up to its end",
			req.number, r.def.Name, b.EndOffset, req.Offset).WithReason("OFFSET_OUT_OF_RANGE")
	})
}

// Record returns the record at an offset of a stream's partition.
func (rd *Reader) Record(ctx context.Context, def *streamv1.Stream, partition uint32, offset uint64) (*millracev1.ReadRecord, error) {
	at, log, ok := rd.Applied.Snapshot().Place(def, int(partition))
	if !ok {
		return nil, fault.New(fault.NotFound, "%q has no partition %d", def.Name, partition)
	}
	split, err := newSplitter(def, partition, at, false)
	if err != nil {
		return nil, err
	}
	var found *millracev1.ReadRecord
	req := &internalv1.RecordsRequest{Stream: uint64(log), Partition: uint32(at), Offset: offset}
	err = rd.Records(ctx, req, func(r *internalv1.RecordsResponse) error {
		err := split.records(r, offset, func(resp *millracev1.ReadResponse) error {
			found = resp.Records[0]
			return ErrStop
		}, func(uint64) {})
		return err
	})
	if err != nil && !errors.Is(err, ErrStop) {
		return nil, err
	}
	if found == nil || found.Offset != offset {
		return nil, fault.New(fault.NotFound, "partition %d of %q has no record at offset %d; retention or a compaction may have removed it", partition, def.Name, offset)
	}
	return found, nil
}
