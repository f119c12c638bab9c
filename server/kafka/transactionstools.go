package kafka

import (
	"cmp"
	"context"
	"regexp"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/server/kafka/txn"
)

// describeTransactions returns the states of transactional IDs that this node coordinates.
func (tc *transactionCoordinator) describeTransactions(_ context.Context, c *client, req *kmsg.DescribeTransactionsRequest) *kmsg.DescribeTransactionsResponse {
	resp := req.ResponseKind().(*kmsg.DescribeTransactionsResponse)
	for _, id := range req.TransactionalIDs {
		r := kmsg.NewDescribeTransactionsResponseTransactionState()
		r.TransactionalID = id
		t, err := tc.transaction(id)
		if err == nil && !tc.seesTransaction(c, t) {
			err = kerr.TransactionalIDAuthorizationFailed
		}
		if err != nil {
			r.ErrorCode = err.Code
			resp.TransactionStates = append(resp.TransactionStates, r)
			continue
		}
		r.State, r.TimeoutMillis, r.StartTimestamp = txn.StateName(t), int32(t.TimeoutMs), -1
		r.ProducerID, r.ProducerEpoch = t.Producer.Id, int16(t.Producer.Epoch)
		if t.StartedMs > 0 {
			r.StartTimestamp = t.StartedMs
		}
		topics := tc.view.topics()
		r.Topics = slices.DeleteFunc(topics.of(t.Partitions), func(t kmsg.DescribeTransactionsResponseTransactionStateTopic) bool {
			return !c.sees(topics.byName[t.Topic])
		})
		resp.TransactionStates = append(resp.TransactionStates, r)
	}
	return resp
}

// seesTransaction reports whether a client may see the state of a transactional ID.
func (tc *transactionCoordinator) seesTransaction(c *client, t *txn.Transaction) bool {
	owner, ok := tc.view.ownerWith(c.is.Identity, t.Owner)
	return ok && owner == t.Owner || tc.view.observes(c.is.Identity)
}

// transaction returns the state of a transactional id that is coordinated here.
func (tc *transactionCoordinator) transaction(id string) (*txn.Transaction, *kerr.Error) {
	l, err := tc.leadOf(id)
	if err != nil {
		return nil, coordinatorError(err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if t := l.ids.Get(id); t != nil {
		return t, nil
	}
	return nil, kerr.TransactionalIDNotFound
}

// of returns the partitions of topics that the members of a transaction are. Those of topics that are gone are left out.
func (t *topics) of(members []*txn.Partition) []kmsg.DescribeTransactionsResponseTransactionStateTopic {
	by := map[string][]int32{}
	for _, m := range members {
		topic := t.byLog[ids.StreamID(m.Stream)]
		if topic == nil {
			continue
		}
		if i, ok := topic.layout.Partition(ids.PartitionID(m.Partition), slices.Index(topic.logs, ids.StreamID(m.Stream))); ok {
			by[topic.name] = append(by[topic.name], int32(i))
		}
	}
	var out []kmsg.DescribeTransactionsResponseTransactionStateTopic
	for name, partitions := range by {
		slices.Sort(partitions)
		out = append(out, kmsg.DescribeTransactionsResponseTransactionStateTopic{Topic: name, Partitions: partitions})
	}
	slices.SortFunc(out, func(a, b kmsg.DescribeTransactionsResponseTransactionStateTopic) int {
		return cmp.Compare(a.Topic, b.Topic)
	})
	return out
}

// listTransactions lists the transactional IDs that this node coordinates and that match the filters.
func (tc *transactionCoordinator) listTransactions(_ context.Context, c *client, req *kmsg.ListTransactionsRequest) *kmsg.ListTransactionsResponse {
	resp := req.ResponseKind().(*kmsg.ListTransactionsResponse)
	var pattern *regexp.Regexp
	if req.TransactionalIDPattern != nil && *req.TransactionalIDPattern != "" {
		var err error
		if pattern, err = regexp.Compile(`^(?:` + *req.TransactionalIDPattern + `)$`); err != nil {
			resp.ErrorCode = kerr.InvalidRegularExpression.Code
			return resp
		}
	}
	for _, name := range req.StateFilters {
		if !slices.Contains(txn.StateNames, name) {
			resp.UnknownStateFilters = append(resp.UnknownStateFilters, name)
		}
	}
	now := tc.now().UnixMilli()
	wanted := func(id string, t *txn.Transaction) bool {
		return (len(req.StateFilters) == 0 || slices.Contains(req.StateFilters, txn.StateName(t))) &&
			(len(req.ProducerIDFilters) == 0 || slices.Contains(req.ProducerIDFilters, t.Producer.Id)) &&
			(req.DurationFilterMillis < 0 || t.StartedMs > 0 && now-t.StartedMs > req.DurationFilterMillis) &&
			(pattern == nil || pattern.MatchString(id))
	}
	for _, l := range tc.leads() {
		l.mu.Lock()
		l.ids.All(func(id string, t *txn.Transaction) {
			if wanted(id, t) && tc.seesTransaction(c, t) {
				r := kmsg.NewListTransactionsResponseTransactionState()
				r.TransactionalID, r.ProducerID, r.TransactionState = id, t.Producer.Id, txn.StateName(t)
				resp.TransactionStates = append(resp.TransactionStates, r)
			}
		})
		l.mu.Unlock()
	}
	slices.SortFunc(resp.TransactionStates, func(a, b kmsg.ListTransactionsResponseTransactionState) int {
		return cmp.Compare(a.TransactionalID, b.TransactionalID)
	})
	return resp
}
