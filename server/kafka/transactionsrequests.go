package kafka

import (
	"context"
	"math"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/server/kafka/txn"
)

// maxTransactionalID is the length in bytes of the longest that older versions of the requests can bring.
const maxTransactionalID = math.MaxInt16

// askCoordinator applies a request to the state of a transactional ID, if this node coordinates it.
func (tc *transactionCoordinator) askCoordinator(ctx context.Context, from *client, id string, ask func(*transactionLead, time.Time, int64) txn.Answer) txn.Answer {
	if id == "" || len(id) > maxTransactionalID || !utf8.ValidString(id) {
		return txn.Answer{Err: kerr.InvalidRequest}
	}
	if !mayUse(from.is.Identity, id) {
		return txn.Answer{Err: kerr.TransactionalIDAuthorizationFailed}
	}
	l, err := tc.leadOf(id)
	if err != nil {
		return txn.Answer{Err: coordinatorError(err)}
	}
	a := l.ask(ctx, id, from.is.Identity, func(now time.Time, spare int64) txn.Answer { return ask(l, now, spare) })
	if a.Err == nil {
		l.noteParticipant(id, a.Number, from)
	}
	return a
}

// codeFor is an error's code for a client. Until version since of the request they know another name for a fenced producer.
func codeFor(err *kerr.Error, version, since int16) int16 {
	switch {
	case err == nil:
		return 0
	case err == kerr.ProducerFenced && version < since:
		return kerr.InvalidProducerEpoch.Code
	}
	return err.Code
}

// initProducerID assigns a producer the ID and epoch that identify its batches.
func (tc *transactionCoordinator) initProducerID(ctx context.Context, c *client, req *kmsg.InitProducerIDRequest) *kmsg.InitProducerIDResponse {
	resp := req.ResponseKind().(*kmsg.InitProducerIDResponse)
	if req.TransactionalID != nil {
		who, err := tc.initTransactional(ctx, c, req)
		if err != nil {
			resp.ErrorCode = codeFor(err, req.Version, 4)
		} else {
			resp.ProducerID, resp.ProducerEpoch = who.ID, who.Epoch
		}
		return resp
	}
	id, err := tc.producerIDs.take(ctx)
	if err != nil {
		// Clients try again after this one, whatever it was; only few errors are of that kind in all of them.
		resp.ErrorCode = kerr.CoordinatorNotAvailable.Code
		return resp
	}
	resp.ProducerID = id
	return resp
}

// initTransactional is initProducerID for a transactional id.
func (tc *transactionCoordinator) initTransactional(ctx context.Context, c *client, req *kmsg.InitProducerIDRequest) (txn.Producer, *kerr.Error) {
	var from *txn.Producer
	if req.ProducerID >= 0 || req.ProducerEpoch >= 0 {
		if req.ProducerID < 0 || req.ProducerEpoch < 0 {
			return txn.Producer{}, kerr.InvalidRequest
		}
		from = &txn.Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch}
	}
	id, timeout := *req.TransactionalID, time.Duration(req.TransactionTimeoutMillis)*time.Millisecond
	if !c.inside && timeout > tc.view.topics().duration(&transactionTimeoutSetting, "", time.Millisecond) {
		tc.log.complain("a producer's transaction.timeout.ms exceeds transaction.max.timeout.ms; raise that with kafka-configs --alter --entity-type brokers --entity-default",
			"transactional_id", validText(id), "timeout", timeout)
		return txn.Producer{}, kerr.InvalidTransactionTimeout
	}
	a := tc.askCoordinator(ctx, c, id, func(l *transactionLead, now time.Time, spare int64) txn.Answer {
		return l.ids.Init(now, id, timeout, from, spare)
	})
	return a.Producer, a.Err
}

// addPartitionsToTxn adds partitions to a transaction. From version 4 on, a request can name several transactions.
func (tc *transactionCoordinator) addPartitionsToTxn(ctx context.Context, c *client, req *kmsg.AddPartitionsToTxnRequest) *kmsg.AddPartitionsToTxnResponse {
	resp := req.ResponseKind().(*kmsg.AddPartitionsToTxnResponse)
	if req.Version < 4 {
		resp.Topics = tc.addPartitions(ctx, c, req.TransactionalID, txn.Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch}, req.Topics, false, req.Version)
		return resp
	}
	for _, t := range req.Transactions {
		r := kmsg.NewAddPartitionsToTxnResponseTransaction()
		r.TransactionalID = t.TransactionalID
		var topics []kmsg.AddPartitionsToTxnRequestTopic
		for _, of := range t.Topics {
			topics = append(topics, kmsg.AddPartitionsToTxnRequestTopic{Topic: of.Topic, Partitions: of.Partitions})
		}
		for _, of := range tc.addPartitions(ctx, c, t.TransactionalID, txn.Producer{ID: t.ProducerID, Epoch: t.ProducerEpoch}, topics, t.VerifyOnly, req.Version) {
			rt := kmsg.NewAddPartitionsToTxnResponseTransactionTopic()
			rt.Topic = of.Topic
			for _, p := range of.Partitions {
				rt.Partitions = append(rt.Partitions, kmsg.AddPartitionsToTxnResponseTransactionTopicPartition{Partition: p.Partition, ErrorCode: p.ErrorCode})
			}
			r.Topics = append(r.Topics, rt)
		}
		resp.Transactions = append(resp.Transactions, r)
	}
	return resp
}

// addPartitions adds partitions to a transaction, or only asks whether they are in it. All are added or none.
func (tc *transactionCoordinator) addPartitions(ctx context.Context, from *client, id string, who txn.Producer, topics []kmsg.AddPartitionsToTxnRequestTopic, verify bool, version int16) []kmsg.AddPartitionsToTxnResponseTopic {
	out := make([]kmsg.AddPartitionsToTxnResponseTopic, 0, len(topics))
	var partitions []*txn.Partition
	failed := false
	catalog := tc.view.topics()
	for _, t := range topics {
		r := kmsg.NewAddPartitionsToTxnResponseTopic()
		r.Topic = t.Topic
		topic := catalog.byName[t.Topic]
		refused := from.checkTopic(topic, t.Topic)
		for _, i := range t.Partitions {
			p := kmsg.AddPartitionsToTxnResponseTopicPartition{Partition: i}
			if refused != nil {
				p.ErrorCode, failed = errorCode(refused), true
			} else if topic == nil || !topic.has(i) {
				p.ErrorCode, failed = kerr.UnknownTopicOrPartition.Code, true
			} else {
				at, stream := topic.place(int(i))
				partitions = append(partitions, &txn.Partition{Partition: uint32(at), Stream: uint64(stream)})
			}
			r.Partitions = append(r.Partitions, p)
		}
		out = append(out, r)
	}
	each := func(fn func(p *kmsg.AddPartitionsToTxnResponseTopicPartition)) {
		for i := range out {
			for j := range out[i].Partitions {
				fn(&out[i].Partitions[j])
			}
		}
	}
	if failed { // then none is added, and the others say so
		each(func(p *kmsg.AddPartitionsToTxnResponseTopicPartition) {
			if p.ErrorCode == 0 {
				p.ErrorCode = kerr.OperationNotAttempted.Code
			}
		})
		return out
	}
	var outside []uint32
	a := tc.askCoordinator(ctx, from, id, func(l *transactionLead, now time.Time, _ int64) (a txn.Answer) {
		if !verify {
			return l.ids.Add(now, id, who, partitions, "")
		}
		outside, a = l.ids.Outside(id, who, partitions, "")
		return a
	})
	n := uint32(0)
	each(func(p *kmsg.AddPartitionsToTxnResponseTopicPartition) {
		p.ErrorCode = codeFor(a.Err, version, 2)
		if len(outside) > 0 && outside[0] == n {
			p.ErrorCode, outside = kerr.TransactionAbortable.Code, outside[1:]
		}
		n++
	})
	return out
}

// addOffsetsToTxn adds a group's offsets to a transaction.
func (tc *transactionCoordinator) addOffsetsToTxn(ctx context.Context, c *client, req *kmsg.AddOffsetsToTxnRequest) *kmsg.AddOffsetsToTxnResponse {
	resp := req.ResponseKind().(*kmsg.AddOffsetsToTxnResponse)
	if req.Group == "" || !utf8.ValidString(req.Group) {
		resp.ErrorCode = kerr.InvalidGroupID.Code
		return resp
	}
	a := tc.askCoordinator(ctx, c, req.TransactionalID, func(l *transactionLead, now time.Time, _ int64) txn.Answer {
		return l.ids.Add(now, req.TransactionalID, txn.Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch}, nil, req.Group)
	})
	resp.ErrorCode = codeFor(a.Err, req.Version, 2)
	return resp
}

// endTxn commits or aborts a transaction. The decision is durable when it returns, and the markers follow.
func (tc *transactionCoordinator) endTxn(ctx context.Context, c *client, req *kmsg.EndTxnRequest) *kmsg.EndTxnResponse {
	resp := req.ResponseKind().(*kmsg.EndTxnResponse)
	bumps, superseded := req.Version >= 5, false
	who := txn.Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch}
	a := tc.askCoordinator(ctx, c, req.TransactionalID, func(l *transactionLead, now time.Time, spare int64) txn.Answer {
		// A fenced producer gets its error on any connection.
		if superseded = !bumps && txn.Owns(who, l.ids.Get(req.TransactionalID)) && l.superseded(req.TransactionalID, c); superseded {
			return txn.Answer{Err: kerr.InvalidTxnState}
		}
		return l.ids.End(now, req.TransactionalID, who, req.Commit, bumps, spare)
	})
	if superseded {
		resetOnClose(c.socket, false)
		c.socket.Close()
		return nil
	}
	resp.ErrorCode = codeFor(a.Err, req.Version, 2)
	if bumps && a.Err == nil {
		resp.ProducerID, resp.ProducerEpoch = a.Producer.ID, a.Producer.Epoch
	}
	return resp
}

// joinHere is the coordinator's side of participant.askToJoin.
func (tc *transactionCoordinator) joinHere(ctx context.Context, req *internalv1.JoinTransactionRequest) *internalv1.JoinTransactionResponse {
	resp := &internalv1.JoinTransactionResponse{}
	l, err := tc.leadOf(req.Id)
	if err != nil {
		resp.Code = int32(coordinatorError(err).Code)
		return resp
	}
	// A log that this node hasn't heard of yet would be taken for one that is gone when its transaction ends.
	t := tc.view.topics()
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
