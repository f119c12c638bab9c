package kafka

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/server/kafka/txn"
)

// joinWithin is how long the coordinator is looked for and asked before a producer is told to try again.
const joinWithin = 10 * time.Second

// memberships are the members whose transactions were let in here, by producer: as many as the coordinators allow.
type memberships [64]stripe

type stripe struct {
	sync.RWMutex // held for reading from the look at a member until its records have their place in the log: no marker comes between
	txn.Members
}

// stripe returns the one of a member. Groups have their own half, as their coordinators write while a member is held.
func (m *memberships) stripe(k txn.Member) *stripe {
	half := uint64(len(m) / 2)
	n := uint64(k.Producer) % half
	if k.Group != "" {
		n += half
	}
	return &m[n]
}

func (m *memberships) sweep(st *internalv1.ClusterState) {
	for i := range m {
		m[i].Lock()
		m[i].Sweep(func(p ids.PartitionID) uint64 { return epochOf(st, p) })
		m[i].Unlock()
	}
}

func epochOf(st *internalv1.ClusterState, p ids.PartitionID) uint64 {
	if int(p) >= len(st.GetPartitions()) {
		return 0
	}
	return st.Partitions[p].Epoch
}

// joinTransaction makes sure that a batch's log takes part in its producer's open transaction, whose transactional id is id. It blocks while the
// coordinator is asked, at the transaction's first batch in the log. leave is to be called when the batch has its place there.
func (s *Server) joinTransaction(ctx context.Context, version int16, id string, t *topic, i int32, head recordbatch.Head) (leave func(), err error) {
	at, stream := t.place(int(i))
	who := txn.Producer{ID: head.ProducerID, Epoch: head.ProducerEpoch}
	return s.enterTransaction(ctx, id, who, version >= produceJoins, txn.Member{Producer: who.ID, Partition: at, Stream: stream})
}

// growTransaction counts a batch against Config.MaxTransactionBytes. Only logs that views read count, because views receive all records of a
// transaction in one tick, which must fit in memory. The caller has joined the transaction and not left it yet.
func (s *Server) growTransaction(head recordbatch.Head, stream ids.StreamID) error {
	limit := s.Config.MaxTransactionBytes
	if limit == 0 || !s.Logs.Viewed(stream) || s.members.stripe(txn.Member{Producer: head.ProducerID}).Grow(head.ProducerID, int64(head.Unpacked), limit) {
		return nil
	}
	// Clients split a batch and retry after MESSAGE_TOO_LARGE, which cannot help here.
	return fault.New(fault.TooLarge, "the transaction exceeds %d MiB of uncompressed records for tables and for topics that views read on this node; "+
		"abort it, and commit more often or give the node more --memory", limit>>20).WithReason("RECORD_LIST_TOO_LARGE")
}

// joinTogether has all logs of a request take part in its producer's transaction by one question to the coordinator. Where that fails, or there is no need, each asks for itself.
func (p *produced) joinTogether(ctx context.Context) {
	if p.transactional == "" {
		return
	}
	var who txn.Producer
	var members []txn.Member
	for t := range p.topics {
		topic := p.s.topics().find(p.topics[t].name, p.topics[t].id)
		for _, part := range p.topics[t].parts {
			part.topic = topic
			if len(part.records) < recordbatch.FrameLen || p.who.checkTopic(topic, p.topics[t].name) != nil || p.checkWritable(&part) != nil {
				continue
			}
			head, err := recordbatch.ParseHead(part.records[recordbatch.FrameLen:]) // damaged ones are found later; the coordinator doesn't know their producer
			if err != nil || !head.Transactional() || len(members) > 0 && who != (txn.Producer{ID: head.ProducerID, Epoch: head.ProducerEpoch}) {
				continue
			}
			who = txn.Producer{ID: head.ProducerID, Epoch: head.ProducerEpoch}
			at, stream := topic.place(int(part.index))
			members = append(members, txn.Member{Producer: who.ID, Partition: at, Stream: stream})
		}
	}
	if len(members) > 1 {
		p.s.enterTogether(ctx, p.transactional, who, p.version >= produceJoins, members)
	}
}

// enterTogether lets those logs in that aren't yet, as enterTransaction does it for one.
func (s *Server) enterTogether(ctx context.Context, id string, who txn.Producer, adds bool, members []txn.Member) {
	ctx, cancel := context.WithTimeout(ctx, joinWithin)
	defer cancel()
	stripe, st := s.members.stripe(members[0]), s.State() // that of the producer
	stripe.Lock()
	members = slices.DeleteFunc(members, func(m txn.Member) bool { return stripe.Inside(m, who.Epoch, epochOf(st, m.Partition)) })
	for _, m := range members {
		stripe.Ask(m)
	}
	stripe.Unlock()
	if len(members) == 0 {
		return
	}
	number, _ := s.askToJoin(ctx, id, who, adds, members...) // 0 after an error
	stripe.Lock()
	defer stripe.Unlock()
	for _, m := range members {
		stripe.Answered(m, who.Epoch, epochOf(st, m.Partition), number)
	}
}

// enterTransaction makes sure that a member takes part in its producer's open transaction. adds: it does from now on; else the producer must have said
// so before. Until leave is called no end of the transaction is noted here.
func (s *Server) enterTransaction(ctx context.Context, id string, who txn.Producer, adds bool, m txn.Member) (leave func(), err error) {
	if id == "" {
		return nil, kerr.TransactionalIDAuthorizationFailed // as Kafka says it
	}
	ctx, cancel := context.WithTimeout(ctx, joinWithin)
	defer cancel()
	stripe := s.members.stripe(m)
	for {
		reign := epochOf(s.State(), m.Partition)
		stripe.RLock()
		if stripe.Inside(m, who.Epoch, reign) {
			return stripe.RUnlock, nil
		}
		stripe.RUnlock()

		stripe.Lock()
		stripe.Ask(m)
		stripe.Unlock()
		number, err := s.askToJoin(ctx, id, who, adds, m)
		stripe.Lock()
		stripe.Answered(m, who.Epoch, reign, number)
		stripe.Unlock()
		if err != nil {
			return nil, err
		}
	}
}

// hold calls fn while no records of a producer have their place looked for in any log, so that fn can put the end of its transaction behind them.
func (m *memberships) hold(producer int64, fn func(*txn.Members)) {
	stripe := m.stripe(txn.Member{Producer: producer})
	stripe.Lock()
	defer stripe.Unlock()
	fn(&stripe.Members)
}

// endGroup notes that a producer's transaction has ended for the offsets of a group. False: that is known for long.
func (m *memberships) endGroup(k txn.Member, number uint64) bool {
	stripe := m.stripe(k)
	stripe.Lock()
	defer stripe.Unlock()
	return stripe.End(k, number)
}
