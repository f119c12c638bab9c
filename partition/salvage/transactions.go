package salvage

import (
	"slices"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/storage"
)

const lostOutcome = "the outcome of their transaction is unknown, so readers skip these records; its records in other logs stay"

// transaction is the batches of one producer since its last marker.
type transaction struct {
	first, end ids.Offset
	bound      ids.Tick
}

// deriveTransactions rewrites the open and the ended transactions from the index. It blanks the batches whose marker may have been in a hole.
// Otherwise they would hold back the last stable offset, or Kafka consumers would count them as part of the producer's next transaction.
func (s *pass) deriveTransactions() error {
	open := map[ids.StreamID]map[uint64]transaction{}
	orphans := map[logformat.ProducerKey][]transaction{}
	s.batch.DeleteRange(storage.PrefixRange(storage.ReplicaKey(s.p, logformat.KeyOpen)))
	s.batch.DeleteRange(storage.PrefixRange(storage.ReplicaKey(s.p, logformat.KeyEnded)))
	err := s.eachTransactional(func(head *logformat.Header, k logformat.ProducerKey) error {
		if open[k.Stream] == nil {
			open[k.Stream] = map[uint64]transaction{}
		}
		t, begun := open[k.Stream][k.ID]
		marker := head.Flags.Has(logformat.FlagControl)
		if begun && (head.Flags.Has(logformat.FlagBegins) || marker && head.TransactionStart() > t.first) {
			if marker {
				t.end = head.TransactionStart()
			}
			orphans[k], begun = append(orphans[k], t), false
		}
		if !begun {
			t = transaction{first: head.Base}
		}
		if open[k.Stream][k.ID] = (transaction{t.first, head.End(), max(t.bound, head.Bound)}); marker {
			delete(open[k.Stream], k.ID)
		}
		return nil
	})
	if err != nil {
		return err
	}
	for id, all := range open {
		for producer, t := range all {
			if k := (logformat.ProducerKey{Stream: id, ID: producer}); s.streams[id].filled > t.end {
				orphans[k] = append(orphans[k], t)
				s.batch.Delete(logformat.ProducerStoreKey(s.p, k)) // it says that the transaction is open
			} else {
				m := replica.PutOpenTransaction(s.p, k, t.first, t.bound)
				s.batch.Set(m.Key, m.Value)
			}
		}
		clear(all)
	}
	// The last stable offsets must not count the orphans, which are known only now.
	return s.eachTransactional(func(head *logformat.Header, k logformat.ProducerKey) error {
		switch _, begun := open[k.Stream][k.ID]; {
		case head.Flags.Has(logformat.FlagControl):
			delete(open[k.Stream], k.ID)
			s.putEnded(head, open[k.Stream])
		case slices.ContainsFunc(orphans[k], func(t transaction) bool { return t.first <= head.Base && head.Base < t.end }):
			head.Flags, head.Producer, head.ProducerEpoch, head.Sequence, head.Renames, head.Bound = 0, 0, 0, 0, 0, 0
			return s.blank(*head, lostOutcome)
		case !begun:
			open[k.Stream][k.ID] = transaction{first: head.Base}
		}
		return nil
	})
}

// eachTransactional visits the stored batches and markers of transactions.
func (s *pass) eachTransactional(fn func(*logformat.Header, logformat.ProducerKey) error) error {
	return s.eachEntry(func(head *logformat.Header) error {
		if st := s.stream(head.Stream); !head.Flags.Has(logformat.FlagTransactional) || head.End() <= st.Start || head.End() > st.last.End() {
			return nil
		}
		return fn(head, logformat.ProducerKey{Stream: head.Stream, ID: head.Producer})
	})
}

func (s *pass) putEnded(marker *logformat.Header, open map[uint64]transaction) {
	ended := logformat.EndedTransaction{Producer: marker.Producer, First: marker.TransactionStart(), Stable: marker.End(), Commits: marker.Flags.Has(logformat.FlagCommits)}
	if ended.First == marker.Base {
		return
	}
	for _, t := range open {
		ended.Stable = min(ended.Stable, t.first)
	}
	s.batch.Set(logformat.EndedKey(s.p, marker.Stream, marker.Base), ended.Append(nil))
}
