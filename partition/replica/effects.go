package replica

import (
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/ticks"
	"github.com/millrace/millrace/partition/logformat"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Effects are the actions that events request from the driver.
type Effects struct {
	Writes     []logformat.Write      // to store in order; report them with Written
	Send       []*Peer                // MessageFor may have a message for these peers
	Copy       []*Peer                // NextCopy may have a job for these peers
	Replies    []*internalv1.LogReply // to send to the primary
	Ack        bool                   // TakeAck has something for the primary
	Starts     []StartOffsets         // to apply with Trim, and then to report with StartsApplied
	Closings   []ticks.Closing        // ticks that have closed
	Calls      []Call
	Unresolved []uint64 // cluster transactions whose outcome EndTransaction should deliver
	Done       []Completion
	watched    []*Watcher // to be called
	Freed      int64      // bytes no longer in flight
	WantTick   bool       // a tick should be requested
}

// StartOffsets is a primary's announcement of where its logs start.
type StartOffsets struct {
	Starts  []*internalv1.StreamStart
	term    logformat.Term
	version uint64 // assigned by the primary within its term, from 1
}

// Completion is the outcome of an append. The driver calls Done with Result and Err, after releasing its lock.
type Completion struct {
	Done   func(AppendResult, error)
	Result AppendResult
	Err    error
	At     time.Duration // when the batch entered the log; 0: it did not
}

// CallKind is the change that a Call requests.
type CallKind uint8

const (
	CallRemove   CallKind = iota // remove the node from the in-sync set
	CallAdd                      // add the node to the in-sync set
	CallHandover                 // make the node the primary
)

// Call asks the coordinator to change the configuration of an epoch. The driver passes the result to CallReturned.
type Call struct {
	Kind  CallKind
	Epoch ids.Epoch
	Node  ids.NodeID
}

// Effects returns the actions that events have requested. The driver performs and clears them after each event, before it releases its lock.
func (r *Replica) Effects() *Effects {
	return &r.fx
}

// TakeCallbacks moves the due callbacks of Watch and OnDurable to dst. The driver calls them after it has released its lock.
func (fx *Effects) TakeCallbacks(dst []func()) []func() {
	for _, w := range fx.watched {
		w.due = false
		dst = append(dst, w.fn)
	}
	fx.watched = fx.watched[:0]
	return dst
}

// answerWaiters completes the appends that wait for an entry, which is committed.
func (fx *Effects) answerWaiters(e *entry) {
	for _, w := range e.waiters {
		res := AppendResult{BaseOffset: e.Base, Count: e.Count, Tick: e.Tick, Duplicate: w.duplicate}
		if e.InClusterTxn() {
			res.Bound, res.Epoch = e.Bound, e.Term.Epoch
		}
		fx.Done = append(fx.Done, Completion{Done: w.done, At: e.at, Result: res})
	}
	e.waiters, e.first = nil, [1]waiter{}
}

// refuseWaiters fails the appends that wait for an entry. The entry may still be committed.
func (fx *Effects) refuseWaiters(e *entry, err error) {
	for _, w := range e.waiters {
		fx.Done = append(fx.Done, Completion{Done: w.done, Err: err, At: e.at})
	}
	e.waiters, e.first = nil, [1]waiter{}
}

// free removes an entry from the bytes in flight.
func (fx *Effects) free(e *entry) {
	if e.charged {
		e.charged = false
		fx.Freed += int64(e.PayloadLen)
	}
}

// wake schedules the callbacks of watchers, once for each event.
func (fx *Effects) wake(watchers []*Watcher) {
	for _, w := range watchers {
		if !w.due {
			w.due = true
			fx.watched = append(fx.watched, w)
		}
	}
}
