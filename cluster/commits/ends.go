package commits

import (
	"context"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/internaltable"
	"github.com/millrace/millrace/internal/slowlock"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Logs in which a Kafka producer's transaction ends are prepared as those of any transaction, by a batch of internaltable.Ends in each partition. How it
// ends isn't decided here, but by the producer's coordinator.

// Ends are logs by partition of the cluster.
type Ends map[ids.PartitionID][]ids.StreamID

const (
	// endsAgain is after how long a cluster is asked again that doesn't know such batches.
	endsAgain = 10 * time.Second
	// endsSoon is that of one that couldn't answer.
	endsSoon = 100 * time.Millisecond
)

// endsLog is what is known of internaltable.Ends.
type endsLog struct {
	mu      slowlock.Mutex
	id      ids.StreamID // 0: not found yet
	refused error
	until   time.Time // it counts
}

func (s *Server) endsLog(ctx context.Context) (ids.StreamID, error) {
	s.ends.mu.Lock()
	defer s.ends.mu.Unlock()
	if s.ends.id != 0 {
		return s.ends.id, nil
	}
	if s.ends.refused != nil && time.Now().Before(s.ends.until) {
		return 0, s.ends.refused
	}
	id, err := s.ownLog(ctx, internaltable.Ends)
	again := endsAgain
	if err != nil && fault.KindOf(err) != fault.Exists {
		// The error must be retryable. Otherwise the transaction would commit at a different tick in each log.
		err, again = fault.Wrap(fault.Unavailable, err, "could not create %q", internaltable.Ends), endsSoon
	}
	s.ends.id, s.ends.refused, s.ends.until = id, err, time.Now().Add(again)
	return id, err
}

// PrepareEnds prepares partitions for the end of a producer's transaction in their logs, under an id of the caller's. It may count from the returned tick on.
// Partitions that hear nothing of the end ask for it: see EndTransaction.
//
// Errors that can't be retried: a user's stream has the name of the internal one. Else nothing is prepared any more soon.
func (s *Server) PrepareEnds(ctx context.Context, id uint64, logs Ends) (ids.Tick, error) {
	log, err := s.endsLog(ctx)
	if err != nil {
		return 0, err
	}
	t := &attempt{srv: s, id: id, partitions: map[ids.PartitionID]ids.Epoch{}}
	var all []piece
	for p, streams := range logs {
		msg := &internalv1.CommitBatch{Partition: uint32(p), Log: uint64(log), Batch: emptyBatch(p), Prepares: true}
		for _, stream := range streams {
			msg.Ends = append(msg.Ends, uint64(stream))
		}
		all, t.bases = append(all, piece{len(all), 0, msg}), append(t.bases, make([]ids.Offset, 1))
	}
	if err = t.write(ctx, all); err == nil {
		return t.tick, nil
	}
	s.tasks.Go(func() {
		s.end(&internalv1.CommitEndRequest{Transaction: id, Partitions: partitionsOf(logs)}, endWithin)
	})
	return 0, fault.Wrap(fault.Unavailable, err, "not all partitions could be prepared")
}

func partitionsOf(logs Ends) (out []*internalv1.CommitPartition) {
	for p := range logs {
		out = append(out, &internalv1.CommitPartition{Partition: uint32(p)})
	}
	return out
}

func streamsOf(all []uint64) (out []ids.StreamID) {
	for _, s := range all {
		out = append(out, ids.StreamID(s))
	}
	return out
}
