package partition

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/damage"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
)

// hosted is a replica with its lock. The parts of the host change a replica only through it, and it passes the replica's effects and damage
// reports to the host. It implements replica.Handle.
//
// Lock order: clusterView.mu, hosted.mu, all other locks.
type hosted struct {
	host *Host

	mu        sync.Mutex
	r         *replica.Replica
	inbound   *inbound // the stream on which the primary's messages arrive
	ackQueued bool
	watched   bool
	held      bool           // the state that was last logged
	queued    [2]int         // writes in the log writer's queues; guarded by the writer's lock
	used      resource.Share // of Host.flight

	retention map[ids.StreamID]retained // used only by the retainer's goroutine
	findings  findings                  // owned by the Repairer
}

func (hd *hosted) ID() ids.PartitionID { return hd.r.ID() }

func (hd *hosted) Log(stream ids.StreamID) (replica.LogState, error) {
	hd.mu.Lock()
	defer hd.mu.Unlock()
	return hd.r.Log(stream), hd.r.Readable()
}

func (hd *hosted) View(fn func(*replica.Replica)) {
	hd.mu.Lock()
	defer hd.mu.Unlock()
	fn(hd.r)
}

// Update is event followed by finish.
func (hd *hosted) Update(fn func(*replica.Replica)) {
	var out outcome
	hd.event(&out, fn)
	hd.finish(&out)
}

// ReportDamage is Repairer.damaged. It returns err unchanged if hd is nil, because the replica may be removed during a read.
func (hd *hosted) ReportDamage(err error) error {
	if hd == nil {
		return err
	}
	return hd.host.repairer.damaged(hd, err)
}

// reportDamagedFile starts the repair of the column file that has an offset, and returns the error for its reader.
func (hd *hosted) reportDamagedFile(stream ids.StreamID, o ids.Offset, cause error) error {
	rp := hd.host.repairer
	f, err := rp.foundInFile(hd, rp.store, stream, o, cause)
	if err != nil {
		return err
	}
	return rp.errorOf(f)
}

// logOf returns the state of the log that has a stream's records, whether or not the replica is readable.
func (hd *hosted) logOf(s ids.StreamID) (l replica.LogState) {
	hd.View(func(r *replica.Replica) {
		l = r.Log(cmp.Or(r.Catalog().LogOf(s), s))
		l.Exists = l.Exists && !r.Removed() && !r.Catalog().Dropped(s)
	})
	return l
}

// stores is Rewriter.Stores. Memory changes before the store does, so call it after reading the store.
func (hd *hosted) stores(head *logformat.Header) (yes bool) {
	hd.View(func(r *replica.Replica) { yes = r.Rewriter().Stores(head) })
	return yes
}

// awaitWrites waits until a replica's pending writes are in the store, or ctx ends.
func (hd *hosted) awaitWrites(ctx context.Context) {
	written, waits := make(chan struct{}), false
	hd.Update(func(r *replica.Replica) {
		if waits = r.HasPendingWrites(); waits {
			r.OnDurable(func() { close(written) })
		}
	})
	if !waits {
		return
	}
	select {
	case <-written:
	case <-ctx.Done():
	case <-time.After(hd.host.cfg.CommitTimeout): // the replica was removed, or its disk has failed
	}
}

// outcome is the work that remains after an event, and that must be done without the replica's lock.
type outcome struct {
	done    []replica.Completion
	watched []func()
	tick    bool
	closed  bool // a tick has closed
}

// event runs fn on the replica, unless it has been removed, and performs its effects. Those that must wait for the unlock are added to out.
func (hd *hosted) event(out *outcome, fn func(*replica.Replica)) {
	hd.mu.Lock()
	defer hd.mu.Unlock()
	if hd.r.Removed() {
		return
	}
	fn(hd.r)
	hd.settle(out)
}

// settle performs the effects of an event. The caller holds mu.
func (hd *hosted) settle(out *outcome) {
	h, r, fx := hd.host, hd.r, hd.r.Effects()
	if len(fx.Writes) > 0 {
		h.writer.enqueue(hd, fx.Writes, r.Role() == replica.RoleLearner && hd.inbound != nil && hd.inbound.bulk)
		clear(fx.Writes)
		fx.Writes = fx.Writes[:0]
	}
	for _, p := range fx.Send {
		h.outbound.wake(hd, p)
	}
	for _, p := range fx.Copy {
		h.outbound.wakeCopy(hd, p)
	}
	fx.Send, fx.Copy = fx.Send[:0], fx.Copy[:0]
	if len(fx.Replies) > 0 || fx.Ack {
		hd.answer(fx.Replies, fx.Ack)
		clear(fx.Replies)
		fx.Replies, fx.Ack = fx.Replies[:0], false
	}
	if len(fx.Starts) > 0 {
		h.retainer.trims.push(hd, fx.Starts)
		fx.Starts = fx.Starts[:0]
	}
	if len(fx.Closings) > 0 {
		h.closed.push(fx.Closings)
		out.closed = true
		clear(fx.Closings)
		fx.Closings = fx.Closings[:0]
	}
	for _, c := range fx.Calls {
		h.caller.push(hd, c)
	}
	for _, id := range fx.Unresolved {
		if h.cfg.Links.Transactions != nil {
			h.cfg.Links.Transactions.Unresolved(r.ID(), id)
		}
	}
	fx.Unresolved = fx.Unresolved[:0]
	fx.Calls = fx.Calls[:0]
	// Completions run their callers' code, so finish calls them without mu.
	out.done = append(out.done, fx.Done...)
	clear(fx.Done)
	fx.Done = fx.Done[:0]
	out.watched = fx.TakeCallbacks(out.watched)
	if fx.Freed != 0 {
		h.flight.release(hd, fx.Freed)
		fx.Freed = 0
	}
	out.tick, fx.WantTick = out.tick || fx.WantTick, false
	if r.Held() != hd.held {
		hd.held = r.Held()
		h.noteHeld(r)
	}
	if r.Failed() {
		h.repairer.found(hd, damage.Location{Kind: damage.Replica}, r.Status().Err)
	}
	if !hd.watched && r.NeedsTime() {
		hd.watched = true
		h.watch.add(hd)
	}
}

// finish does the work that events have left in out. The caller must not hold mu.
func (hd *hosted) finish(out *outcome) { hd.host.finish(out) }
