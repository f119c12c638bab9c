package kafka

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/commits"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/server/kafka/txn"
)

// A transaction with several logs counts in all of them from one tick on. Its coordinator has the partitions prepared, as partition/DESIGN.md tells, by a transaction of
// the cluster's own that has nothing but that, and writes the tick into the state with which it commits.

// Ends prepares partitions; commits.Server has it.
type Ends interface {
	PrepareEnds(ctx context.Context, id uint64, logs commits.Ends) (ids.Tick, error)
}

const (
	// prepareFirst is how long partitions are prepared before a transaction is decided, whose client waits meanwhile.
	prepareFirst = 200 * time.Millisecond
	// prepareLater is how long afterwards, each time: ticks wait in those that are prepared already.
	prepareLater = time.Second
	// coordinatorBits of an id, from the second lowest on, are the coordinator's partition. The lowest is 0: cluster/commits has the odd ones.
	coordinatorBits = 20
)

// EndsProducers tells whether an id of the cluster's own transactions is one of those that end producers'.
func EndsProducers(id uint64) bool { return id&1 == 0 && !logformat.IsBulk(id) }

func endCoordinator(id uint64) ids.PartitionID {
	return ids.PartitionID(id >> 1 & (1<<coordinatorBits - 1))
}

// severalLogs returns the logs of a committing transaction that still needs a common tick for them, or nil if it needs none.
func (tc *transactionCoordinator) severalLogs(t *txn.Transaction) commits.Ends {
	if tc.ends == nil || !txn.Decided(t) || !txn.Commits(t) || t.At != nil || len(t.Partitions) < 2 {
		return nil
	}
	topics, out, n := tc.view.topics(), commits.Ends{}, 0
	for _, p := range t.Partitions {
		if stream := ids.StreamID(p.Stream); !topics.dropped(p.Stream) {
			out[ids.PartitionID(p.Partition)] = append(out[ids.PartitionID(p.Partition)], stream)
			n++
		}
	}
	if n < 2 {
		return nil
	}
	return out
}

// prepare prepares logs. After an error that can't be retried the cluster doesn't know how.
func (l *transactionLead) prepare(logs commits.Ends, within time.Duration) (*internalv1.TransactionTick, error) {
	ctx, cancel := context.WithTimeout(l.coord.ctx, within)
	defer cancel()
	id := (rand.Uint64()|1<<63)>>1&^(1<<(coordinatorBits+1)-1) | uint64(l.lead.Partition())<<1
	l.mu.Lock()
	l.ends[id] = nil
	l.mu.Unlock()
	tick, err := l.coord.ends.PrepareEnds(ctx, id, logs)
	if err != nil {
		l.mu.Lock()
		delete(l.ends, id)
		l.mu.Unlock()
		return nil, err
	}
	return &internalv1.TransactionTick{Prepared: id, Tick: uint64(tick), Newest: commits.Origin(l.coord.view.State())}, nil
}

// schedule sees to it that a transaction has its tick before anybody is told of it. False: the state that has it is on its way, and who writes that tells them.
func (l *transactionLead) schedule(id string, t *txn.Transaction) bool {
	for tries := 1; ; tries++ {
		logs := l.coord.severalLogs(t)
		if logs == nil {
			return true
		}
		at, err := l.prepare(logs, prepareLater)
		if err != nil && !fault.Retryable(err) {
			return true // a user's stream has the internal stream's name, so each log commits at its own tick
		}
		if err == nil {
			written := make(chan error, 1)
			l.mu.Lock()
			if a := l.ids.At(l.coord.now(), id, t.Number, at); a.Write != nil && !l.lost {
				l.append(id, a.Write, func(err error) { written <- err })
			} else {
				delete(l.ends, at.Prepared)
				written <- nil
			}
			l.mu.Unlock()
			if <-written == nil {
				return false
			}
		}
		if !l.pause(min(time.Duration(tries)*20*time.Millisecond, time.Second)) {
			return false
		}
	}
}

// noteEnd remembers a durable decision until the participants have it. The lock is held.
func (l *transactionLead) noteEnd(id string, t *txn.Transaction) {
	if txn.Decided(t) && txn.Commits(t) {
		l.commits[id] = t.Number
	} else {
		delete(l.commits, id)
	}
	if txn.Decided(t) && t.At != nil {
		l.ends[t.At.Prepared] = t
	}
}

// endOf is what those who took part in a decided transaction are told.
func (l *transactionLead) endOf(t *txn.Transaction) *internalv1.EndTransactionRequest {
	return &internalv1.EndTransactionRequest{
		Marker: t.Marker, Number: t.Number, Commit: txn.Commits(t), CoordinatorEpoch: uint64(l.lead.Epoch(transactionPrefix)), Partitions: t.Partitions, Groups: t.Groups, At: t.At,
	}
}

// resolveHere reports the outcome of a transaction for which a partition was prepared. An unknown one was abandoned or has ended: this coordinator has read
// every stored state, so no other can have decided it.
func (tc *transactionCoordinator) resolveHere(req *internalv1.ResolveEndRequest) (*internalv1.ResolveEndResponse, error) {
	at, err := tc.journal.At(transactionPrefix, endCoordinator(req.Prepared))
	if err != nil {
		return nil, err
	}
	l := at.State(transactionPrefix).(*transactionLead)
	l.mu.Lock()
	defer l.mu.Unlock()
	t, known := l.ends[req.Prepared]
	switch {
	case l.lost:
		return nil, fault.New(fault.NotPrimary, "the transaction's coordinator has moved; retry")
	case !known:
		return &internalv1.ResolveEndResponse{}, nil
	case t == nil:
		return &internalv1.ResolveEndResponse{Undecided: true}, nil
	}
	end := l.endOf(t)
	end.Groups, end.State = nil, tc.view.topics().state.Index
	end.Partitions = slices.DeleteFunc(slices.Clone(t.Partitions), func(p *txn.Partition) bool { return p.Partition != req.Partition })
	return &internalv1.ResolveEndResponse{End: end}, nil
}
