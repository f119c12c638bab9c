package kafka

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"google.golang.org/grpc"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/replica"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/server/kafka/txn"
)

// transactionService is what other nodes ask of this one about transactions.
type transactionService struct {
	internalv1.UnimplementedTransactionsServer
	srv *Server
}

// Register enters the services that the brokers of a cluster have for each other.
func (s *Server) Register(r grpc.ServiceRegistrar) {
	internalv1.RegisterTransactionsServer(r, transactionService{srv: s})
	internalv1.RegisterGroupsServer(r, groupService{srv: s})
}

// JoinTransaction implements internalv1.TransactionsServer.
func (t transactionService) JoinTransaction(ctx context.Context, req *internalv1.JoinTransactionRequest) (*internalv1.JoinTransactionResponse, error) {
	return t.srv.joinHere(ctx, req), nil
}

// EndTransaction implements internalv1.TransactionsServer.
func (t transactionService) EndTransaction(ctx context.Context, req *internalv1.EndTransactionRequest) (*internalv1.EndTransactionResponse, error) {
	return t.srv.endHere(access.WithNode(ctx), req), nil
}

// askToJoin asks the coordinator of a transactional id, wherever it is, whether logs, or a group, take part in the open transaction, and returns that one's number.
// It tries again until ctx ends while there is no coordinator, or the id's last transaction isn't over.
func (s *Server) askToJoin(ctx context.Context, id string, who txn.Producer, adds bool, members ...txn.Member) (number uint64, err error) {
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
		if resp := s.joinAtCoordinator(ctx, req); resp != nil {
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

// joinAtCoordinator asks the coordinator once; nil: it didn't answer.
func (s *Server) joinAtCoordinator(ctx context.Context, req *internalv1.JoinTransactionRequest) *internalv1.JoinTransactionResponse {
	_, node, err := s.journal.Partition(ctx, req.Id)
	if err != nil || node == "" {
		return nil
	}
	if node == s.Self {
		return s.joinHere(ctx, req)
	}
	conn, err := s.Peers.Conn(node)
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

// joinHere answers askToJoin as the coordinator.
func (s *Server) joinHere(ctx context.Context, req *internalv1.JoinTransactionRequest) *internalv1.JoinTransactionResponse {
	resp := &internalv1.JoinTransactionResponse{}
	l, err := s.transactionLead(req.Id)
	if err != nil {
		resp.Code = int32(coordinatorError(err).Code)
		return resp
	}
	// A log that this node hasn't heard of yet would be taken for one that is gone when its transaction ends.
	t := s.topics()
	if slices.ContainsFunc(req.Partitions, func(p *txn.Partition) bool { return t.byLog[ids.StreamID(p.Stream)] == nil }) {
		resp.Code = int32(kerr.CoordinatorNotAvailable.Code)
		return resp
	}
	who := txn.Producer{ID: req.Producer.GetId(), Epoch: int16(req.Producer.GetEpoch())}
	is := access.Node
	if req.Role != 0 {
		is = access.Identity{Role: req.Role, How: access.ByPassword}
	}
	a := l.ask(ctx, req.Id, is, func(now time.Time, _ int64) (a txn.Answer) {
		if req.Add {
			return l.ids.Add(now, req.Id, who, req.Partitions, req.Group)
		}
		resp.Outside, a = l.ids.Outside(req.Id, who, req.Partitions, req.Group)
		return a
	})
	if a.Err != nil {
		resp.Code = int32(a.Err.Code)
	}
	resp.Number = a.Number
	return resp
}

// endTransaction tells the members of a transaction how it ended, each where its leader is now, and returns those that don't know it yet. A stream that is
// gone needs to know nothing.
func (s *Server) endTransaction(ctx context.Context, req *internalv1.EndTransactionRequest, within time.Duration) *internalv1.EndTransactionResponse {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	rest := &internalv1.EndTransactionResponse{}
	t := s.topics()
	by := map[ids.NodeID]*internalv1.EndTransactionRequest{}
	at := func(node ids.NodeID) *internalv1.EndTransactionRequest {
		if by[node] == nil {
			by[node] = &internalv1.EndTransactionRequest{
				Marker: req.Marker, Number: req.Number, Commit: req.Commit, CoordinatorEpoch: req.CoordinatorEpoch, State: t.state.Index, At: req.At,
			}
		}
		return by[node]
	}
	for _, p := range req.Partitions {
		switch {
		case t.dropped(p.Stream): // it has nothing left to end
		case t.byLog[ids.StreamID(p.Stream)] == nil || int(p.Partition) >= len(t.state.Partitions):
			rest.Partitions = append(rest.Partitions, p) // this node's catalog is lagging
		default:
			r := at(ids.NodeID(t.state.Partitions[p.Partition].Primary))
			r.Partitions = append(r.Partitions, p)
		}
	}
	for _, g := range req.Groups {
		_, node, err := s.journal.Partition(ctx, g)
		if err != nil {
			node = "" // nobody leads it now: it stays among the rest, which is told again
		}
		r := at(node)
		r.Groups = append(r.Groups, g)
	}
	var mu sync.Mutex
	var all sync.WaitGroup
	for node, r := range by {
		all.Go(func() {
			left := s.endAt(ctx, node, r)
			mu.Lock()
			defer mu.Unlock()
			rest.Partitions = append(rest.Partitions, left.Partitions...)
			rest.Groups = append(rest.Groups, left.Groups...)
		})
	}
	all.Wait()
	return rest
}

// endAt tells those members that a node leads.
func (s *Server) endAt(ctx context.Context, node ids.NodeID, req *internalv1.EndTransactionRequest) *internalv1.EndTransactionResponse {
	none := &internalv1.EndTransactionResponse{Partitions: req.Partitions, Groups: req.Groups}
	if node == s.Self {
		return s.endHere(ctx, req)
	}
	conn, err := s.Peers.Conn(node)
	if node == "" || err != nil {
		return none
	}
	resp, err := internalv1.NewTransactionsClient(conn).EndTransaction(ctx, req)
	if err != nil {
		return none
	}
	return resp
}

// endHere writes a transaction's markers into logs that this node leads, and ends the pending offsets of groups that it coordinates.
func (s *Server) endHere(ctx context.Context, req *internalv1.EndTransactionRequest) *internalv1.EndTransactionResponse {
	producer := req.Marker.GetId()
	body := recordbatch.Marker(producer, int16(req.Marker.GetEpoch()), req.Commit, int32(req.CoordinatorEpoch), s.Logs.Time().UnixMilli())
	crc := recordbatch.Checksum(body)
	told := make(chan any, len(req.Partitions)+len(req.Groups)) // gets each member that knows, and nil for one that doesn't
	tell := func(who any, err error) {
		if err != nil && !knows(err) {
			who = nil
		}
		told <- who
	}
	old := func(p ids.PartitionID) bool {
		all := s.State().GetPartitions()
		return int(p) >= len(all) || all[p].EpochIndex > req.State
	}
	together := map[ids.PartitionID][]partition.Marker{} // those that have one tick
	s.members.hold(producer, func(members *txn.Members) {
		for _, p := range req.Partitions {
			k := txn.Member{Producer: producer, Partition: ids.PartitionID(p.Partition), Stream: ids.StreamID(p.Stream)}
			done := func(_ replica.AppendResult, err error) { tell(p, err) }
			switch {
			case old(k.Partition):
				tell(p, errOld)
			case !members.End(k, req.Number): // it has known that for long
				tell(p, nil)
			case req.At == nil:
				s.Logs.AppendRecords(partition.RecordBatch{Partition: k.Partition, Stream: k.Stream, Body: body, CRC: crc}, done)
			default:
				together[k.Partition] = append(together[k.Partition], partition.Marker{Stream: k.Stream, Body: body, CRC: crc, Done: done})
			}
		}
		for p, markers := range together {
			s.Logs.EndTransaction(p, partition.TransactionEnd{ID: req.At.Prepared, Tick: ids.Tick(req.At.Tick), Markers: markers}, func(error) {})
		}
	})
	for _, g := range req.Groups {
		go func() {
			lead, err := s.journal.Lead(g)
			if err == nil && old(lead.Partition()) {
				err = errOld
			}
			// Whoever was let in before has written its offsets when this holds the member.
			if err == nil && s.members.endGroup(txn.Member{Producer: producer, Partition: lead.Partition(), Group: g}, req.Number) {
				err = s.offsets.EndOffsets(ctx, g, producer, req.Commit)
			}
			tell(g, err)
		}()
	}
	know := map[any]bool{}
	for range cap(told) {
		select {
		case m := <-told:
			know[m] = true
			continue
		case <-ctx.Done():
		}
		break
	}
	return &internalv1.EndTransactionResponse{
		Partitions: slices.DeleteFunc(slices.Clone(req.Partitions), func(p *txn.Partition) bool { return know[p] }),
		Groups:     slices.DeleteFunc(slices.Clone(req.Groups), func(g string) bool { return know[g] }),
	}
}

// ResolveEnd implements internalv1.TransactionsServer.
func (t transactionService) ResolveEnd(_ context.Context, req *internalv1.ResolveEndRequest) (*internalv1.ResolveEndResponse, error) {
	return t.srv.resolveHere(req)
}

// errOld refuses a message that was sent before the partition's epoch began. Its sender tries again.
var errOld = fault.New(fault.Stale, "the partition's epoch began after the message was sent")

// knows tells of an error whether a marker needn't be sent again: the log is gone, or has had a newer epoch of the producer.
func knows(err error) bool {
	return fault.KindOf(err) == fault.NotFound || fault.ReasonOf(err) == replica.ReasonProducerEpoch
}
