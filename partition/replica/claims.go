package replica

import (
	"slices"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
)

// Claims protect facts that a transaction depends on apart from the rows that it writes, such as that no row has a value. A fact is a hash.
// Relying on a fact fails if it was broken after Since. While an open transaction relies on a fact or breaks it, no other transaction may do the
// opposite. In a table's log, the facts are key hashes, and changing a row breaks its fact. See "Claims" in ../DESIGN.md.
type Claims struct {
	Since  ids.Tick // the closed tick at which the transaction read the facts in Relies
	Relies []uint64
	Breaks []uint64
}

// heldClaim is a claim of a transaction that hasn't ended.
type heldClaim struct {
	stream ids.StreamID
	fact   uint64
	breaks bool
}

// claimants are the transactions with claims on a fact that haven't ended.
type claimants struct{ relying, breaking []uint64 }

func (c *claimants) of(breaks bool) *[]uint64 {
	if breaks {
		return &c.breaking
	}
	return &c.relying
}

// others tells whether anybody but a transaction is among some.
func others(among []uint64, id uint64) bool {
	return len(among) > 1 || len(among) == 1 && among[0] != id
}

// checkClaims returns an error if a batch's claims conflict with a committed or an open transaction.
func (ct *conflictTracker) checkClaims(q *Request) error {
	if q.Claims == nil {
		return nil
	}
	c := ct.changesOf(q.Stream, ct.log.streams[q.Stream])
	for _, f := range q.Claims.Relies {
		if c.known > q.Claims.Since || c.changedAfter(f, q.Claims.Since) {
			return fault.New(fault.Conflict, "partition %d: data that the transaction read was changed after tick %d", ct.log.id, q.Claims.Since).WithReason(ReasonChanged)
		}
	}
	if ct.claimed(q, c) {
		return fault.New(fault.Exhausted, "partition %d: another transaction with a read/write conflict is in progress; retry", ct.log.id).
			WithRetryAfter(5 * time.Millisecond)
	}
	return nil
}

// claimed reports whether an open transaction holds, or may hold, the opposite of one of a batch's claims.
func (ct *conflictTracker) claimed(q *Request, c *changes) bool {
	for _, x := range ct.txns.open {
		if x.id != q.Producer && x.inherited && slices.Contains(x.streams, q.Stream) {
			return true
		}
		if ct.txns.endsIn(x, q.Stream) {
			return true
		}
	}
	if c.all != 0 && c.all != q.Producer {
		return true
	}
	for _, f := range q.Claims.Relies {
		if by := c.locks[f]; by != 0 && by != q.Producer {
			return true
		}
		if by := c.claims[f]; by != nil && others(by.breaking, q.Producer) {
			return true
		}
	}
	for _, f := range q.Claims.Breaks {
		if by := c.claims[f]; by != nil && others(by.relying, q.Producer) {
			return true
		}
	}
	return false
}

// claim holds a batch's claims for its transaction.
func (ct *conflictTracker) claim(x *clusterTxn, q *Request, c *changes) {
	if c.claims == nil {
		c.claims = map[uint64]*claimants{}
	}
	hold := func(f uint64, breaks bool) {
		if c.all == x.id {
			return
		}
		by := c.claims[f]
		switch {
		case by == nil && len(c.claims) >= MaxKeys:
			c.all = x.id
			x.keys = append(x.keys, lockedKey{stream: q.Stream, all: true})
			return
		case by == nil:
			by = &claimants{}
			c.claims[f] = by
		}
		if of := by.of(breaks); !slices.Contains(*of, x.id) {
			*of = append(*of, x.id)
			x.claims = append(x.claims, heldClaim{q.Stream, f, breaks})
		}
	}
	for _, f := range q.Claims.Relies {
		hold(f, false)
	}
	for _, f := range q.Claims.Breaks {
		hold(f, true)
	}
}

// unclaim releases a transaction's claims. If it has committed, the facts that it breaks count as changed at its commit tick.
func (ct *conflictTracker) unclaim(x *clusterTxn) {
	for _, held := range x.claims {
		c := ct.changes[held.stream]
		if c == nil {
			continue
		}
		by := c.claims[held.fact]
		of := by.of(held.breaks)
		*of = slices.DeleteFunc(*of, func(id uint64) bool { return id == x.id })
		if len(by.relying)+len(by.breaking) == 0 {
			delete(c.claims, held.fact)
		}
		if held.breaks && x.tick != 0 {
			c.note(held.fact, x.tick)
			c.shared = max(c.shared, x.tick)
		}
	}
}
