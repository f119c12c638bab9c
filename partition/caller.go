package partition

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/replica"
)

// caller sends the replicas' requests to the coordinator, at most maxCalls at once, and returns the results to them.
type caller struct {
	coordinator Coordinator
	cluster     *clusterView
	clock       *hostClock
	log         *slog.Logger

	mu     sync.Mutex // guards queue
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

func (c *caller) run(ctx context.Context) {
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
				err := c.call(ctx, q)
				q.hd.Update(func(r *replica.Replica) { r.CallReturned(c.clock.uptime(), q.Call, err) })
				<-places
			})
		}
	}
}

func (c *caller) call(ctx context.Context, q queuedCall) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	p, what := q.hd.r.ID(), ""
	var err error
	switch to := c.coordinator; q.Kind {
	case replica.CallRemove:
		what, err = "remove a replica from the in-sync set", to.RemoveFromInSync(ctx, p, q.Epoch, q.Node)
	case replica.CallAdd:
		what, err = "add a replica to the in-sync set", to.AddToInSync(ctx, p, q.Epoch, q.Node)
	case replica.CallHandover:
		what, err = "transfer the partition to another primary", to.CompleteHandover(ctx, p, q.Epoch, q.Node)
	}
	if err != nil && ctx.Err() == nil && fault.KindOf(err) != fault.Stale {
		if c.denied.news(denialKey{p, q.Kind, q.Node}, err.Error(), c.clock.uptime()) {
			c.log.Warn("the coordinator failed to "+what, "partition", p, "epoch", q.Epoch, "member", c.cluster.memberName(q.Node), "error", err)
		}
	} else if err == nil {
		c.denied.forget(denialKey{p, q.Kind, q.Node})
		c.log.Info("asked the coordinator to "+what, "partition", p, "epoch", q.Epoch, "member", c.cluster.memberName(q.Node))
	}
	return err
}

// denials has the coordinator's last rejection for each partition, kind of call and node. A call is repeated every second while a node is
// unreachable, and must not be logged each time.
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

// news reports whether a rejection should be logged, and records it.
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
