package replica

import (
	"cmp"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/internaltable"
	"github.com/millrace/millrace/partition/logformat"
)

// clusterTxns has the cluster transactions that are open on a primary.
type clusterTxns struct {
	log  *entryLog
	open []*clusterTxn
}

// clusterTxn is a cluster transaction that has no markers in the partition yet.
type clusterTxn struct {
	id        uint64
	streams   []ids.StreamID // those with its batches or its table locks
	bound     ids.Tick       // the lowest of its batches; 0: it is not prepared
	inherited bool           // it began under another primary or before a restart, so its keys are unknown
	decided   bool
	tick      ids.Tick // the commit tick; 0: it is aborted
	keys      []lockedKey
	claims    []heldClaim
	ends      []ids.StreamID // tables in which a Kafka transaction ends with it; see Request.Ends
	markers   []*Request     // of that Kafka transaction, which arrive with the outcome
	since     time.Duration  // when its last batch arrived
	asked     time.Duration  // when its outcome was last requested; 0: never
	done      []func(AppendResult, error)
}

const (
	// askAfter is how long a prepared transaction may be undecided before its outcome is requested. Its node may have failed, and ticks wait for it.
	askAfter = 500 * time.Millisecond
	// idleAfter is askAfter for a transaction that is not prepared, which delays only retention.
	idleAfter = 30 * time.Second
)

// find returns an open transaction, or nil.
func (ts *clusterTxns) find(id uint64) *clusterTxn {
	if i := slices.IndexFunc(ts.open, func(x *clusterTxn) bool { return x.id == id }); i >= 0 {
		return ts.open[i]
	}
	return nil
}

func (ts *clusterTxns) remove(x *clusterTxn) {
	ts.open = slices.DeleteFunc(ts.open, func(o *clusterTxn) bool { return o == x })
}

// lowestBound returns the tick from which on none may close, or the highest possible tick if no transaction is prepared.
func (ts *clusterTxns) lowestBound() ids.Tick {
	least := ^ids.Tick(0)
	for _, x := range ts.open {
		if x.bound != 0 {
			least = min(least, x.bound)
		}
	}
	return least
}

// inherit finds the transactions that an earlier primary, or process, has left open.
func (ts *clusterTxns) inherit(now time.Duration) {
	for s, st := range ts.log.streams {
		for _, t := range st.open {
			if !logformat.IsClusterTxn(t.producer) || t.end != 0 {
				continue
			}
			x := ts.find(t.producer)
			if x == nil {
				x = &clusterTxn{id: t.producer, inherited: true, since: now}
				ts.open = append(ts.open, x)
			}
			x.streams = append(x.streams, s)
			x.prepare(t.bound)
		}
	}
	for _, x := range ts.open {
		slices.Sort(x.streams)
	}
	slices.SortFunc(ts.open, func(a, b *clusterTxn) int { return cmp.Compare(a.id, b.id) })
}

func (x *clusterTxn) prepare(bound ids.Tick) {
	if bound != 0 && (x.bound == 0 || bound < x.bound) {
		x.bound = bound
	}
}

// join adds a batch to its transaction, and sets the transaction's flags in e. bound applies if the batch prepares the transaction.
func (ts *clusterTxns) join(now time.Duration, q *Request, e *entry, bound ids.Tick) (*clusterTxn, error) {
	st := ts.log.streams[q.Stream]
	e.Flags |= logformat.FlagTransactional
	if st == nil || st.open.find(q.Producer) < 0 {
		e.Flags |= logformat.FlagBegins
		if st != nil && len(st.open) >= maxOpenTransactions {
			return nil, fault.New(fault.Exhausted, "partition %d: %d transactions are open in stream %d; retry when some have ended", ts.log.id, len(st.open), q.Stream).
				WithRetryAfter(100 * time.Millisecond)
		}
	}
	x := ts.find(q.Producer)
	if x != nil && x.decided {
		return nil, fault.New(fault.Conflict, "partition %d: the transaction has ended", ts.log.id).WithReason(ReasonEnded)
	}
	if x == nil {
		x = &clusterTxn{id: q.Producer}
		ts.open = append(ts.open, x)
	}
	x.since, x.ends = now, append(x.ends, q.Ends...)
	if !slices.Contains(x.streams, q.Stream) {
		x.streams = append(x.streams, q.Stream)
	}
	if q.Prepares {
		e.Bound = bound
		x.prepare(e.Bound)
	}
	return x, nil
}

// appendOverdue appends the IDs of the transactions whose outcome should be requested. The request aborts an undecided transaction.
func (ts *clusterTxns) appendOverdue(dst []uint64, now time.Duration) []uint64 {
	for _, x := range ts.open {
		after := idleAfter
		switch {
		case x.inherited && (x.bound != 0 || logformat.IsBulk(x.id)): // an inherited bulk transaction cannot continue, and blocks its tables
			after = 0
		case x.bound != 0:
			after = askAfter
		}
		if !x.decided && now-x.since >= after && (x.asked == 0 || now-x.asked >= askAfter) {
			x.asked = max(now, 1)
			dst = append(dst, x.id)
		}
	}
	return dst
}

// endsIn reports whether a Kafka transaction is about to end in a table together with x. One that an earlier primary has prepared may end in any table.
func (ts *clusterTxns) endsIn(x *clusterTxn, table ids.StreamID) bool {
	return slices.Contains(x.ends, table) || x.inherited && slices.ContainsFunc(x.streams, func(s ids.StreamID) bool {
		def := ts.log.cat.Streams[s]
		return def.GetInternal() && def.GetStream().GetName() == internaltable.Ends
	})
}

// continuesIn reports whether a batch belongs to a transaction that is already open in a log here. The fence lets such a transaction finish.
func (ts *clusterTxns) continuesIn(q *Request, s ids.StreamID) bool {
	if q.InClusterTxn() {
		x := ts.find(q.Producer)
		return x != nil && slices.Contains(x.streams, s)
	}
	st := ts.log.streams[s]
	return st != nil && q.Flags.Has(logformat.FlagTransactional) && st.open.find(q.Producer) >= 0
}
