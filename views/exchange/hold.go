package exchange

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/ticks"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Each source sends a step to every node that reads it. In a cluster with a relay, a node holds small steps and reports back until it has
// finished the tick, so that each other node gets one message instead of one for each partition and view. A timer bounds the delay,
// so that a slow partition, view or node does not stall the others.
const (
	// holdPerNode sets the bound while ticks are fast.
	holdPerNode = ticks.PerNode / 2
	// mostHold is the bound while ticks are slow, when no client waits for them.
	mostHold = 20 * time.Millisecond
)

// sendKinds is a set of the things that a node sends.
type sendKinds uint8

const (
	sendSteps   sendKinds = 1 << iota // with the progress of outputs
	sendOwn                           // the closed ticks of this node's partitions
	sendRelayed                       // the closed ticks of all partitions
)

// holding decides when a node sends what it has held back. It is a state machine without a clock or I/O.
type holding struct {
	leading int // nodes with primaries
	held    sendKinds

	tick      ids.Tick // the newest that a local partition has closed
	gap       ids.Tick // from the previous one
	remaining int      // local partitions that have yet to close it
	relayed   ids.Tick // all partitions had closed it when the last relayed report was sent
}

// closedHere records that one of so many local partitions has closed a tick.
func (h *holding) closedHere(tick ids.Tick, partitions int) {
	if tick > h.tick {
		h.tick, h.gap, h.remaining = tick, tick-h.tick, partitions
	}
	if tick == h.tick {
		h.remaining--
	}
	h.held |= sendOwn
}

// due returns what to send now. idle says that the node has no live view work, and all is the tick that every partition has closed.
func (h *holding) due(idle bool, all ids.Tick) (send sendKinds) {
	if h.remaining <= 0 {
		if send = sendOwn; idle {
			send |= sendSteps
		}
	}
	if all > h.relayed && h.held&sendRelayed != 0 {
		h.relayed = all
		send |= sendRelayed
	}
	send &= h.held
	h.held &^= send
	return send
}

// limit is how long anything may be held.
func (h *holding) limit() time.Duration {
	slow := time.Duration(min(h.gap/4, ids.Tick(mostHold.Microseconds()))) * time.Microsecond
	return max(holdPerNode*time.Duration(h.leading), slow)
}

// expire returns what to send when the limit has passed.
func (h *holding) expire() (send sendKinds) {
	send, h.held = h.held, 0
	return send
}

// holder applies holding to a node's senders.
type holder struct {
	x      *Exchange
	on     atomic.Bool  // the cluster has a relay
	relays atomic.Int32 // senders that are asked for relayed reports

	mu    sync.Mutex // after all other locks
	state holding
	timer *time.Timer
	runs  bool // the timer
}

// configure sets the number of nodes with primaries. With 0, nothing is held.
func (h *holder) configure(leading int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.state.leading = leading
	h.on.Store(leading > 0)
}

// closedHere reports a tick that a local partition has closed.
func (h *holder) closedHere(tick ids.Tick) {
	if !h.on.Load() {
		h.send(sendOwn | sendRelayed)
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.state.closedHere(tick, len(h.x.deps.Node.Primaries()))
	if h.relays.Load() > 0 {
		h.state.held |= sendRelayed
	}
	h.sendDue()
}

// closedThere relays ticks that other nodes have closed, if any node asks for them.
func (h *holder) closedThere() {
	if h.relays.Load() > 0 {
		h.hold(sendRelayed)
	}
}

// steps lets a sender send its steps and the progress of outputs, now or with the rest of the tick.
func (h *holder) steps(o *sender) {
	if !h.on.Load() {
		o.signal()
	} else if !o.held.Swap(true) {
		h.hold(sendSteps)
	}
}

// idle is called when the node has no more live view work.
func (h *holder) idle() {
	if h.on.Load() {
		h.hold(0)
	}
}

func (h *holder) hold(kinds sendKinds) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.state.held |= kinds
	h.sendDue()
}

// sendDue sends what is due, and keeps the timer running for the rest. Called with mu held.
func (h *holder) sendDue() {
	h.send(h.state.due(h.x.deps.Idle(), h.x.deps.Closed.Lowest()))
	switch holds := h.state.held != 0; {
	case holds == h.runs:
		return
	case !holds:
		h.timer.Stop()
	case h.timer == nil:
		h.timer = time.AfterFunc(h.state.limit(), h.expire)
	default:
		h.timer.Reset(h.state.limit())
	}
	h.runs = !h.runs
}

func (h *holder) expire() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.runs = false
	h.send(h.state.expire())
}

// send wakes the senders that have something of these kinds to send.
func (h *holder) send(kinds sendKinds) {
	if kinds == 0 {
		return
	}
	for _, o := range *h.x.senders.Load() {
		steps := kinds&sendSteps != 0 && o.held.Swap(false)
		report := kinds&reportKind(o.wantedReports()) != 0
		if report {
			o.reportDue.Store(true)
		}
		if steps || report {
			o.signal()
		}
	}
}

// reportKind returns the kind of sending that causes a message for a reader that asks for these reports.
func reportKind(reports internalv1.ClosedReports) sendKinds {
	switch reports {
	case reportsWithData:
		return 0
	case reportsRelayed:
		return sendRelayed
	}
	return sendOwn
}
