package partition

import (
	"context"
	"sync"

	"github.com/millrace/millrace/internal/ticks"
)

// closings delivers closed ticks to the Observer, in order.
type closings struct {
	mu     sync.Mutex
	queue  []ticks.Closing
	notify chan struct{}
}

// push is called with the replica's lock held, which keeps a partition's closings in order. Host.finish pokes notify after the unlock.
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
