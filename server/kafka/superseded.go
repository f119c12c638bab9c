package kafka

import (
	"slices"

	"github.com/millrace/millrace/server/kafka/txn"
)

// Before version 5, EndTxn does not say which of the producer's transactions it ends. A client that gets no response retries on another connection
// and continues, and the network may deliver the first request at any later time. That request would end a later transaction, which is half written.
//
// The connection gives the request away: it is older than the open transaction, and has not added anything to it. The node closes such a connection
// without a response. If the client still uses it, the client retries on a new one.

// maxParticipants bounds the connections that are remembered for a transaction. Further ones count as superseded.
const maxParticipants = 8

// transactionConns identifies the connections that may end an open transaction.
type transactionConns struct {
	newerThan    uint64   // the turn of the newest connection when the transaction began
	participants []uint64 // the turns of older connections that have added to it
}

// noteState is called with the lock held, before the next state of an ID is written.
func (l *transactionLead) noteState(id string, next *txn.Transaction) {
	switch previous := l.ids.Get(id); {
	case next == nil:
		delete(l.conns, id)
	case !txn.Ongoing(next) || txn.Ongoing(previous):
	case txn.Unused(previous): // no EndTxn of this epoch can be in transit
		l.conns[id] = transactionConns{}
	default:
		l.conns[id] = transactionConns{newerThan: l.coord.turns.Load()}
	}
}

// connsOf needs the lock. A transaction that an earlier coordinator began is treated as if it had begun with this one.
func (l *transactionLead) connsOf(id string) transactionConns {
	if conns, ok := l.conns[id]; ok {
		return conns
	}
	return transactionConns{newerThan: l.firstTurn}
}

// noteParticipant records that a connection has added to the transaction with a number.
func (l *transactionLead) noteParticipant(id string, number uint64, c *client) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if conns := l.connsOf(id); l.ids.Get(id).GetNumber() == number && l.superseded(id, c) && len(conns.participants) < maxParticipants {
		conns.participants = append(conns.participants, c.turn)
		l.conns[id] = conns
	}
}

// superseded reports whether an EndTxn from a connection may be meant for an earlier transaction than the open one. It needs the lock.
func (l *transactionLead) superseded(id string, c *client) bool {
	conns := l.connsOf(id)
	return txn.Ongoing(l.ids.Get(id)) && c.turn <= conns.newerThan && !slices.Contains(conns.participants, c.turn)
}
