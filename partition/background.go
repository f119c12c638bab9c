package partition

import (
	"context"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/ticks"
	"github.com/millrace/millrace/partition/replica"
)

// closings brings Closings to the Observer, in order.
type closings struct {
	mu     sync.Mutex
	queue  []ticks.Closing
	notify chan struct{}
}

// push is called with the replica's lock held, which keeps a partition's closings in order. Who has released it pokes notify.
func (c *closings) push(cs []ticks.Closing) {
	c.mu.Lock()
	c.queue = append(c.queue, cs...)
	c.mu.Unlock()
}

func (c *closings) run(ctx context.Context, to Observer) {
	var queue []ticks.Closing
	for {
		select {
		case <-c.notify:
		case <-ctx.Done():
			return
		}
		c.mu.Lock()
		queue, c.queue = c.queue, queue[:0]
		c.mu.Unlock()
		for _, cl := range queue {
			if to != nil {
				to.Closed(cl)
			}
		}
		clear(queue)
	}
}

// poke wakes a loop that waits on a channel of capacity 1.
func poke(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// watch calls Elapse for the replicas that wait for something, from watchInterval after they began to. While none does, it sleeps; and what waits
// for less, as most commits do, doesn't wake it.
type watch struct {
	mu    sync.Mutex
	added []*hosted
	timer *time.Timer // runs while there are some, here or in run
	runs  bool
}

const watchInterval = 50 * time.Millisecond

func (w *watch) init() {
	w.timer = time.NewTimer(watchInterval)
	w.timer.Stop()
}

func (w *watch) add(hd *hosted) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.added = append(w.added, hd)
	if !w.runs {
		w.runs = true
		w.timer.Reset(watchInterval)
	}
}

func (w *watch) run(ctx context.Context, h *Host) {
	defer w.timer.Stop()
	var active []*hosted
	for {
		select {
		case <-w.timer.C:
		case <-ctx.Done():
			return
		}
		w.mu.Lock()
		active = append(active, w.added...)
		clear(w.added)
		w.added = w.added[:0]
		w.mu.Unlock()
		var out outcome
		kept := active[:0]
		for _, hd := range active {
			h.event(hd, &out, func(r *replica.Replica) { r.Elapse(h.now()) })
			hd.mu.Lock() // settle adds a replica only while it isn't watched: both must see the same
			if hd.watched = !hd.r.Removed() && hd.r.NeedsTime(); hd.watched {
				kept = append(kept, hd)
			}
			hd.mu.Unlock()
		}
		clear(active[len(kept):])
		active = kept
		h.finish(&out)
		w.mu.Lock()
		if w.runs = len(active)+len(w.added) > 0; w.runs {
			w.timer.Reset(watchInterval)
		}
		w.mu.Unlock()
	}
}

// caller asks the coordinator, some calls at once.
type caller struct {
	mu     sync.Mutex
	queue  []queuedCall
	notify chan struct{}
	denied denials
}

type queuedCall struct {
	hd *hosted
	replica.Call
}

const (
	maxCalls    = 16 // at once
	callTimeout = 3 * time.Second
)

func (c *caller) push(hd *hosted, x replica.Call) {
	c.mu.Lock()
	c.queue = append(c.queue, queuedCall{hd, x})
	c.mu.Unlock()
	poke(c.notify)
}

func (c *caller) run(ctx context.Context, h *Host) {
	var wg sync.WaitGroup
	defer wg.Wait()
	places := make(chan struct{}, maxCalls)
	for {
		select {
		case <-c.notify:
		case <-ctx.Done():
			return
		}
		c.mu.Lock()
		queue := c.queue
		c.queue = nil
		c.mu.Unlock()
		for _, q := range queue {
			select {
			case places <- struct{}{}:
			case <-ctx.Done():
				return
			}
			wg.Go(func() {
				err := h.call(ctx, q)
				h.do(q.hd, func(r *replica.Replica) { r.CallReturned(h.now(), q.Call, err) })
				<-places
			})
		}
	}
}

func (h *Host) call(ctx context.Context, q queuedCall) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	p, what := q.hd.r.ID(), ""
	var err error
	switch c := h.cfg.Coordinator; q.Kind {
	case replica.CallRemove:
		what, err = "remove a replica from the in-sync set", c.RemoveFromInSync(ctx, p, q.Epoch, q.Node)
	case replica.CallAdd:
		what, err = "add a replica to the in-sync set", c.AddToInSync(ctx, p, q.Epoch, q.Node)
	case replica.CallHandover:
		what, err = "transfer the partition to another primary", c.CompleteHandover(ctx, p, q.Epoch, q.Node)
	}
	if err != nil && ctx.Err() == nil && fault.KindOf(err) != fault.Stale {
		if h.caller.denied.news(denialKey{p, q.Kind, q.Node}, err.Error(), h.now()) {
			h.log.Warn("the coordinator failed to "+what, "partition", p, "epoch", q.Epoch, "member", h.memberName(q.Node), "error", err)
		}
	} else if err == nil {
		h.caller.denied.forget(denialKey{p, q.Kind, q.Node})
		h.log.Info("asked the coordinator to "+what, "partition", p, "epoch", q.Epoch, "member", h.memberName(q.Node))
	}
	return err
}

// memberName is what people call a node; its id where the cluster's state doesn't have it.
func (h *Host) memberName(id ids.NodeID) string {
	h.confMu.Lock()
	defer h.confMu.Unlock()
	for _, m := range h.state.GetMembers() {
		if m.Id == string(id) {
			return m.Name
		}
	}
	return string(id)
}

// denials are what the coordinator refused last of each kind, partition and node: what is asked for again every second, as long
// as a node is away, is worth a line in the log now and then only.
type denials struct {
	mu   sync.Mutex
	last map[denialKey]denial
}

type denialKey struct {
	p    ids.PartitionID
	kind replica.CallKind
	node ids.NodeID // that it was about
}

type denial struct {
	why string
	at  time.Duration
}

// denialPause is how long the same refusal isn't logged again.
const denialPause = 10 * time.Minute

// news tells whether a refusal is to be logged, and remembers it.
func (d *denials) news(key denialKey, why string, now time.Duration) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if last, ok := d.last[key]; ok && last.why == why && now-last.at < denialPause {
		return false
	}
	if d.last == nil {
		d.last = map[denialKey]denial{}
	}
	d.last[key] = denial{why, now}
	return true
}

func (d *denials) forget(key denialKey) {
	d.mu.Lock()
	delete(d.last, key)
	d.mu.Unlock()
}

// trimQueue is the starts of streams that primaries have told of.
type trimQueue struct {
	mu     sync.Mutex
	queue  []queuedTrim
	notify chan struct{}
}

// queuedTrim is one stream's start or, without a stream, the end of what a primary has told at once.
type queuedTrim struct {
	hd     *hosted
	stream ids.StreamID
	start  ids.Offset
	since  ids.StreamID
	clean  replica.Cleaning
	all    replica.StartOffsets
}
