package kafka

import (
	"context"
	"slices"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/journal"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/server/kafka/txn"
)

// joinWithin is how long the coordinator is looked for and asked before a producer is told to try again.
const joinWithin = 10 * time.Second

// participant is this node's side of the transactions that write to its logs or commit offsets to its groups. It admits a write only after the
// transaction's coordinator has recorded the log or group as a member, and writes the markers that end the transaction.
type participant struct {
	ctx         context.Context // has the node's identity, and ends when the server stops
	tasks       *sync.WaitGroup // the server waits for these when it stops
	view        *clusterView
	journal     *journal.Journal
	logs        *partition.Host
	offsets     txn.Offsets
	peers       partition.Peers
	coordinator localCoordinator
	maxBytes    int64 // Config.MaxTransactionBytes

	members memberships
	asking  sync.Map // has a question for each in-doubt transaction that is being resolved
}

// localCoordinator is the transaction coordinator on the participant's node, which it calls without an RPC.
type localCoordinator interface {
	joinHere(context.Context, *internalv1.JoinTransactionRequest) *internalv1.JoinTransactionResponse
	resolveHere(*internalv1.ResolveEndRequest) (*internalv1.ResolveEndResponse, error)
}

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

// sweep forgets the members of earlier epochs of their partitions.
func (pt *participant) sweep() {
	st := pt.view.State()
	for i := range pt.members {
		stripe := &pt.members[i]
		stripe.Lock()
		stripe.Sweep(func(p ids.PartitionID) uint64 { return epochOf(st, p) })
		stripe.Unlock()
	}
}

func epochOf(st *internalv1.ClusterState, p ids.PartitionID) uint64 {
	if int(p) >= len(st.GetPartitions()) {
		return 0
	}
	return st.Partitions[p].Epoch
}

// joinTransaction ensures that a batch's log is a member of the open transaction of the transactional ID id. For the transaction's first batch in the log, it
// blocks on a call to the coordinator. The caller must call leave once the batch has its position in the log.
func (pt *participant) joinTransaction(ctx context.Context, version int16, id string, t *topic, i int32, head recordbatch.Head) (leave func(), err error) {
	at, stream := t.place(int(i))
	who := txn.Producer{ID: head.ProducerID, Epoch: head.ProducerEpoch}
	return pt.enterTransaction(ctx, id, who, version >= produceJoins, txn.Member{Producer: who.ID, Partition: at, Stream: stream})
}

// growTransaction counts a batch against Config.MaxTransactionBytes. Only logs that views read count, because views receive all records of a
// transaction in one tick, which must fit in memory. The caller has joined the transaction and not left it yet.
func (pt *participant) growTransaction(head recordbatch.Head, stream ids.StreamID) error {
	limit := pt.maxBytes
	if limit == 0 || !pt.logs.Viewed(stream) || pt.members.stripe(txn.Member{Producer: head.ProducerID}).Grow(head.ProducerID, int64(head.Unpacked), limit) {
		return nil
	}
	// Clients split a batch and retry after MESSAGE_TOO_LARGE, which cannot help here.
	return fault.New(fault.TooLarge, "the transaction exceeds %d MiB of uncompressed records for tables and for topics that views read on this node; "+
		"abort it, and commit more often or give the node more --memory", limit>>20).WithReason("RECORD_LIST_TOO_LARGE")
}

// enterTogether is enterTransaction for several logs, with one call to the coordinator.
func (pt *participant) enterTogether(ctx context.Context, id string, who txn.Producer, adds bool, members []txn.Member) {
	ctx, cancel := context.WithTimeout(ctx, joinWithin)
	defer cancel()
	stripe, st := pt.members.stripe(members[0]), pt.view.State() // that of the producer
	stripe.Lock()
	members = slices.DeleteFunc(members, func(m txn.Member) bool { return stripe.Inside(m, who.Epoch, epochOf(st, m.Partition)) })
	for _, m := range members {
		stripe.Ask(m)
	}
	stripe.Unlock()
	if len(members) == 0 {
		return
	}
	number, _ := pt.askToJoin(ctx, id, who, adds, members...) // 0 after an error
	stripe.Lock()
	defer stripe.Unlock()
	for _, m := range members {
		stripe.Answered(m, who.Epoch, epochOf(st, m.Partition), number)
	}
}

// enterTransaction ensures that m is a member of its producer's open transaction. Without adds, the producer must have added it before. The transaction
// cannot end on this node until the caller calls leave.
func (pt *participant) enterTransaction(ctx context.Context, id string, who txn.Producer, adds bool, m txn.Member) (leave func(), err error) {
	if id == "" {
		return nil, kerr.TransactionalIDAuthorizationFailed // as Kafka says it
	}
	ctx, cancel := context.WithTimeout(ctx, joinWithin)
	defer cancel()
	stripe := pt.members.stripe(m)
	for {
		epoch := epochOf(pt.view.State(), m.Partition)
		stripe.RLock()
		if stripe.Inside(m, who.Epoch, epoch) {
			return stripe.RUnlock, nil
		}
		stripe.RUnlock()

		// The lock is not held during the call. Ask makes the stripe remember an end that arrives meanwhile, which invalidates the answer.
		stripe.Lock()
		stripe.Ask(m)
		stripe.Unlock()
		number, err := pt.askToJoin(ctx, id, who, adds, m)
		stripe.Lock()
		stripe.Answered(m, who.Epoch, epoch, number)
		stripe.Unlock()
		if err != nil {
			return nil, err
		}
	}
}

// askToJoin asks the coordinator of a transactional ID whether logs, or a group, are members of the open transaction, and returns its number. It retries
// until ctx ends while there is no coordinator, or the previous transaction is still ending.
func (pt *participant) askToJoin(ctx context.Context, id string, who txn.Producer, adds bool, members ...txn.Member) (number uint64, err error) {
	if !mayUse(access.From(ctx), id) {
		return 0, kerr.TransactionalIDAuthorizationFailed
	}
	req := &internalv1.JoinTransactionRequest{Role: access.From(ctx).Role, Id: id, Producer: &internalv1.TransactionProducer{Id: who.ID, Epoch: int32(who.Epoch)}, Add: adds}
	for _, m := range members {
		if req.Group = m.Group; m.Group == "" {
			req.Partitions = append(req.Partitions, &txn.Partition{Partition: uint32(m.Partition), Stream: uint64(m.Stream)})
		}
	}
	return retry.Call(ctx, retry.Every(10*time.Millisecond), func(int) (uint64, bool, error) {
		if resp := pt.joinAtCoordinator(ctx, req); resp != nil {
			switch e := kerr.TypedErrorForCode(int16(resp.Code)); {
			case resp.Code == 0 && len(resp.Outside) > 0:
				return 0, false, kerr.InvalidTxnState
			case resp.Code == 0:
				return resp.Number, false, nil
			case e == kerr.ProducerFenced: // those who send records know it by the older name
				return 0, false, kerr.InvalidProducerEpoch
			case e != kerr.NotCoordinator && e != kerr.CoordinatorLoadInProgress && e != kerr.CoordinatorNotAvailable && e != kerr.ConcurrentTransactions:
				return 0, false, e
			}
		}
		return 0, true, kerr.NotEnoughReplicas // which every client takes for a reason to try again
	})
}

// joinAtCoordinator asks the coordinator once, and returns nil if it does not answer.
func (pt *participant) joinAtCoordinator(ctx context.Context, req *internalv1.JoinTransactionRequest) *internalv1.JoinTransactionResponse {
	_, node, err := pt.journal.Partition(ctx, req.Id)
	if err != nil || node == "" {
		return nil
	}
	if node == pt.view.self {
		return pt.coordinator.joinHere(ctx, req)
	}
	conn, err := pt.peers.Conn(node)
	if err != nil {
		return nil
	}
	// A node that is gone is asked for no longer than another one needs to take its place.
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	resp, err := internalv1.NewTransactionsClient(conn).JoinTransaction(ctx, req)
	if err != nil {
		return nil
	}
	return resp
}

// txnOffsetCommit stores a group's offsets as pending until the transaction ends. From version 5 on, it also adds the group to the transaction.
func (pt *participant) txnOffsetCommit(ctx context.Context, c *client, req *kmsg.TxnOffsetCommitRequest) *kmsg.TxnOffsetCommitResponse {
	fail := func(code int16) *kmsg.TxnOffsetCommitResponse {
		resp := req.ResponseKind().(*kmsg.TxnOffsetCommitResponse)
		for _, t := range req.Topics {
			r := kmsg.NewTxnOffsetCommitResponseTopic()
			r.Topic = t.Topic
			for _, p := range t.Partitions {
				r.Partitions = append(r.Partitions, kmsg.TxnOffsetCommitResponseTopicPartition{Partition: p.Partition, ErrorCode: code})
			}
			resp.Topics = append(resp.Topics, r)
		}
		return resp
	}
	if req.Group == "" || !utf8.ValidString(req.Group) {
		return fail(kerr.InvalidGroupID.Code)
	}
	if !mayUse(c.is.Identity, req.Group) {
		return fail(kerr.GroupAuthorizationFailed.Code)
	}
	lead, err := pt.journal.Lead(groupPrefix, req.Group)
	if err != nil {
		return fail(coordinatorError(err).Code)
	}
	who := txn.Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch}
	leave, err := pt.enterTransaction(ctx, req.TransactionalID, who, req.Version >= 5, txn.Member{Producer: who.ID, Partition: lead.Partition(), Group: req.Group})
	if err != nil {
		return fail(errorCode(err))
	}
	defer leave()
	var his, others []kmsg.TxnOffsetCommitRequestTopic
	for _, t := range req.Topics {
		if c.checkTopic(pt.view.topics().byName[t.Topic], t.Topic) == nil {
			his = append(his, t)
		} else {
			others = append(others, t)
		}
	}
	req.Topics = his
	resp := pt.offsets.PendOffsets(ctx, req)
	req.Topics = others
	resp.Topics = append(resp.Topics, fail(kerr.TopicAuthorizationFailed.Code).Topics...)
	return resp
}
