package kafka

import (
	"context"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/connect"
)

const (
	// roundRecords bounds the records of a round.
	roundRecords = 50_000
	// recordOverhead and headerOverhead bound the bytes that a batch adds to a record, and to each of its headers.
	recordOverhead, headerOverhead = 36, 10
)

// rounds sends a transaction's records in rounds that each fit into one batch, so that no partition has two batches in flight.
//
// With two, franz-go 1.22 can stall. If the first batch fails while the second one waits for an AddPartitionsToTxn request that also fails, the
// client resumes at the second batch, and never resends or fails the first one. The producer must therefore flush only manually.
type rounds struct {
	ctx      context.Context
	fail     context.CancelCauseFunc // ends ctx
	producer *kgo.Client
	limit    int // bytes

	next    []*kgo.Record // is filled while the previous round is sent
	bytes   int           // of next
	sending sync.WaitGroup
}

func (s *rounds) add(r *kgo.Record) {
	size := recordOverhead + len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += headerOverhead + len(h.Key) + len(h.Value)
	}
	if s.bytes+size > s.limit || len(s.next) == roundRecords {
		s.send()
	}
	s.next, s.bytes = append(s.next, r), s.bytes+size
}

// send starts the next round when the previous one has ended.
func (s *rounds) send() {
	round := s.next
	s.next, s.bytes = nil, 0
	if s.sending.Wait(); s.ctx.Err() != nil {
		return
	}
	s.sending.Go(func() {
		var results sync.WaitGroup
		results.Add(len(round))
		delivered := func(_ *kgo.Record, err error) {
			defer results.Done()
			if connect.Advanced(s.ctx); err != nil {
				s.fail(err)
			}
		}
		for _, r := range round {
			s.producer.Produce(s.ctx, r, delivered)
		}
		if err := s.producer.Flush(s.ctx); err != nil {
			s.fail(err)
		} else {
			results.Wait() // Flush does not wait for the error of a record that was never buffered
		}
	})
}

// finish sends the last round, and returns the first error.
func (s *rounds) finish() error {
	s.send()
	s.sending.Wait()
	return context.Cause(s.ctx)
}
