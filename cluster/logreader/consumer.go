package logreader

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/sql/syntax"
)

// Groups stores the offsets of consumer groups.
type Groups interface {
	Consume(context.Context, *internalv1.ConsumeRequest) (*internalv1.ConsumeResponse, error)
}

// Consumers reads logs for named consumers. It does not check privileges.
type Consumers struct {
	Reader  *Reader
	Groups  Groups
	Timeout time.Duration // bounds the wait for a group's coordinator
}

// Read is Reader.Read from the positions of req.Consumer, with checkpoints. role is the client's.
func (cs *Consumers) Read(ctx context.Context, role uint64, def *streamv1.Stream, req *millracev1.ReadRequest, send func(*millracev1.ReadResponse) error) error {
	stored, err := cs.positions(ctx, role, def, req)
	if err != nil {
		return err
	}
	req = proto.CloneOf(req)
	req.FromEnd, req.FromTimeUs = false, 0 // a partition without a position is newer than the consumer
	for _, at := range req.Positions {
		delete(stored, at.Partition)
	}
	req.Positions = append(req.Positions, positionsOf(stored)...)
	named := &namedRead{checkpoint: &millracev1.CommitRequest{Stream: req.Stream, Consumer: req.Consumer, StreamId: def.Id}, next: map[uint32]uint64{}}
	// Compaction removes the beginning of a log without losing anything.
	if log := cs.Reader.Applied.Snapshot().Streams[logID(def)]; len(def.PrimaryKey) == 0 && log != nil && !catalog.IsCompactedTopic(log) {
		named.gapless = stored
	}
	err = cs.Reader.readAs(ctx, def, req, named, send)
	if fault.HasReason(err, partition.ReasonRemoved) {
		return fault.Wrap(fault.NotFound, err, "consumer %q has not read records that were removed from %q; to skip them, run ALTER CONSUMER GROUP %s RESET OFFSETS TO EARLIEST, "+
			"or pass positions", req.Consumer, def.Name, syntax.LiteralText(req.Consumer)).WithReason(partition.ReasonRemoved)
	}
	return err
}

// logID returns the ID of the stream that has the records of def.
func logID(def *streamv1.Stream) ids.StreamID { return ids.StreamID(cmp.Or(def.Log, def.Id)) }

// positions returns a consumer's offsets. For a new consumer it first stores where all partitions begin, or a restart before its first commit would
// skip records.
func (cs *Consumers) positions(ctx context.Context, role uint64, def *streamv1.Stream, req *millracev1.ReadRequest) (map[uint32]uint64, error) {
	ctx, cancel := retry.WithinDeadline(ctx, cs.Timeout)
	defer cancel()
	for {
		ask := &internalv1.ConsumeRequest{Group: req.Consumer, Log: uint64(logID(def)), Role: role}
		stored, err := cs.consume(ctx, ask)
		if len(stored) > 0 || err != nil {
			return stored, err
		}
		ask.First = true
		if ask.Commit, err = cs.Reader.starts(ctx, def, req); err != nil {
			return nil, err
		}
		if _, err := cs.consume(ctx, ask); err != nil {
			return nil, err
		}
	}
}

// Commit stores the positions of a consumer.
func (cs *Consumers) Commit(ctx context.Context, role uint64, def *streamv1.Stream, req *millracev1.CommitRequest) error {
	ctx, cancel := retry.WithinDeadline(ctx, cs.Timeout)
	defer cancel()
	if err := cs.Reader.awaitPartitions(ctx, def, nil, req.Positions); err != nil {
		return err
	}
	ask := &internalv1.ConsumeRequest{Group: req.Consumer, Log: uint64(logID(def)), Role: role, Commit: map[uint32]uint64{}}
	for _, at := range req.Positions {
		if width := cs.Reader.Applied.Snapshot().PartitionsOf(def); int(at.Partition) >= width || at.Offset > math.MaxInt64 {
			return fault.New(fault.Invalid, "stream %q has no offset %d in partition %d; it has partitions 0 to %d", def.Name, at.Offset, at.Partition, width-1)
		}
		ask.Commit[at.Partition] = at.Offset
	}
	_, err := cs.consume(ctx, ask)
	return err
}

// consume repeats a request while the group's coordinator moves.
func (cs *Consumers) consume(ctx context.Context, req *internalv1.ConsumeRequest) (map[uint32]uint64, error) {
	if err := cmp.Or(access.CheckClientName("consumer", req.Group), catalog.RequireUpgrade(cs.Reader.Applied.State(), "a named consumer")); err != nil {
		return nil, err
	}
	return retry.Call(ctx, retry.Promptly, func(int) (map[uint32]uint64, bool, error) {
		resp, err := cs.Groups.Consume(ctx, req)
		return resp.GetOffsets(), fault.Retryable(err), err
	})
}

// starts returns the offset in each partition at which a read without positions would begin.
func (rd *Reader) starts(ctx context.Context, def *streamv1.Stream, req *millracev1.ReadRequest) (map[uint32]uint64, error) {
	requests, err := rd.requests(def, &millracev1.ReadRequest{FromEnd: req.FromEnd, FromTimeUs: req.FromTimeUs})
	if err != nil {
		return nil, err
	}
	starts := map[uint32]uint64{}
	for _, r := range requests {
		err := retry.Do(ctx, retry.Promptly, func(int) (bool, error) {
			err := rd.Records(ctx, r.RecordsRequest, func(first *internalv1.RecordsResponse) error {
				starts[r.number] = first.StartOffset
				return ErrStop
			})
			return fault.Retryable(err), err
		})
		if !errors.Is(err, ErrStop) {
			return nil, err
		}
	}
	return starts, nil
}

func positionsOf(offsets map[uint32]uint64) (out []*millracev1.Position) {
	for _, p := range slices.Sorted(maps.Keys(offsets)) {
		out = append(out, &millracev1.Position{Partition: p, Offset: offsets[p]})
	}
	return out
}

// A named consumer gets a checkpoint in each checkpointEvery in which it has advanced. One that is idle gets them too, or its offsets would expire.
const checkpointEvery, idleCheckpointEvery = 250 * time.Millisecond, time.Hour

// namedRead tracks the positions that one read of a named consumer has reached.
type namedRead struct {
	checkpoint *millracev1.CommitRequest // without positions
	gapless    map[uint32]uint64         // has the partitions in which the read must not skip removed records

	next     map[uint32]uint64
	advanced bool // since the last checkpoint
	last     time.Time
}

// advance notes that all records of a partition below an offset have been sent. n may be nil.
func (n *namedRead) advance(partition uint32, next uint64) {
	if n == nil {
		return
	}
	if was, ok := n.next[partition]; !ok || next > was {
		n.next[partition], n.advanced = next, true
	}
}

// sendCheckpoint sends a checkpoint if one is due. n may be nil.
func (n *namedRead) sendCheckpoint(send func(*millracev1.ReadResponse) error) error {
	if n == nil || len(n.next) == 0 || !n.advanced && time.Since(n.last) < idleCheckpointEvery {
		return nil
	}
	n.advanced, n.last = false, time.Now()
	checkpoint := proto.CloneOf(n.checkpoint)
	checkpoint.Positions = positionsOf(n.next)
	return send(&millracev1.ReadResponse{Checkpoint: checkpoint})
}
