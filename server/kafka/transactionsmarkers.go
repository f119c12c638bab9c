package kafka

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/server/kafka/txn"
)

// tell sends a decision to the transaction's members until all have confirmed it, or another coordinator takes over. The ID can then begin its next
// transaction.
func (l *transactionLead) tell(id string, t *txn.Transaction) {
	if !l.schedule(id, t) {
		return
	}
	req := l.endOf(t)
	began, warned := time.Now(), false
	for tries := 1; len(req.Partitions)+len(req.Groups) > 0; tries++ {
		// An attempt at a node that is gone ends soon, as another one takes over; one at a busy node gets more time from try to try.
		rest := l.coord.endTransaction(l.coord.ctx, req, min(time.Duration(tries)*time.Second, 10*time.Second))
		req.Partitions, req.Groups = rest.Partitions, rest.Groups
		if len(rest.Partitions)+len(rest.Groups) > 0 && !l.pause(min(time.Duration(tries)*10*time.Millisecond, 500*time.Millisecond)) {
			return
		}
		if !warned && time.Since(began) > 10*time.Second {
			warned = true
			l.coord.log.complain("could not write the end of a transaction to all of its partitions; their consumers must wait", "id", id, "partitions", len(req.Partitions), "groups", len(req.Groups))
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.ends, t.At.GetPrepared())
	if l.commits[id] == t.Number {
		delete(l.commits, id)
	}
	l.ids.Told(l.coord.now(), id, t.Number)
	l.bell()
}

// awaitMarkers waits until the transactions that have been committed before the call have all their markers.
func (l *transactionLead) awaitMarkers(ctx context.Context) error {
	l.mu.Lock()
	pending := maps.Clone(l.commits)
	l.mu.Unlock()
	for {
		l.mu.Lock()
		maps.DeleteFunc(pending, func(id string, number uint64) bool {
			now, ok := l.commits[id]
			return !ok || now != number
		})
		lost, changed := l.lost, l.changed
		l.mu.Unlock()
		switch {
		case lost:
			return fault.New(fault.NotPrimary, "a Kafka transaction coordinator has moved")
		case len(pending) == 0:
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fault.New(fault.Unavailable, "a committed Kafka transaction has not reached all its partitions")
		}
	}
}

// pause waits for d, and returns false if this node has stopped leading the partition.
func (l *transactionLead) pause(d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-l.lead.Done():
		return false
	}
}

// endTransaction sends a transaction's outcome to the current leaders of its members, and returns the members that have not confirmed it. It skips dropped
// streams.
func (tc *transactionCoordinator) endTransaction(ctx context.Context, req *internalv1.EndTransactionRequest, within time.Duration) *internalv1.EndTransactionResponse {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	rest := &internalv1.EndTransactionResponse{}
	t := tc.view.topics()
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
		_, node, err := tc.journal.Partition(ctx, g)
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
			left := tc.endAt(ctx, node, r)
			mu.Lock()
			defer mu.Unlock()
			rest.Partitions = append(rest.Partitions, left.Partitions...)
			rest.Groups = append(rest.Groups, left.Groups...)
		})
	}
	all.Wait()
	return rest
}

// endAt sends the outcome to the members that one node leads.
func (tc *transactionCoordinator) endAt(ctx context.Context, node ids.NodeID, req *internalv1.EndTransactionRequest) *internalv1.EndTransactionResponse {
	none := &internalv1.EndTransactionResponse{Partitions: req.Partitions, Groups: req.Groups}
	if node == tc.view.self {
		return tc.participant.endHere(ctx, req)
	}
	conn, err := tc.peers.Conn(node)
	if node == "" || err != nil {
		return none
	}
	resp, err := internalv1.NewTransactionsClient(conn).EndTransaction(ctx, req)
	if err != nil {
		return none
	}
	return resp
}
