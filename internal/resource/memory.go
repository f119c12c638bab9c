package resource

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/fault"
)

// Reasons of the errors that stop a consumer for memory. Clients rely on their values.
const (
	ReasonViewMemory  = "VIEW_MEMORY"
	ReasonQueryMemory = "QUERY_MEMORY"
)

// RetryAfter is the delay that a rejected client is asked to keep.
const RetryAfter = time.Second

// notableBytes is the memory from which a consumer counts for its group, and can be stopped for another one.
const notableBytes = 64 << 10

// pool is the working memory of one kind of consumers.
type pool struct {
	limit int64
	held  atomic.Int64
}

// Held returns the working memory of all consumers of a kind, in bytes.
func (g *Governor) Held(k Kind) int64 { return g.pools[k].held.Load() }

// Limit returns the limit of Held.
func (g *Governor) Limit(k Kind) int64 { return g.pools[k].limit }

// MemoryLimit returns the most that the consumer's group may hold in its pool, in bytes.
func (c *Consumer) MemoryLimit() int64 {
	limit := c.gov.Limit(c.spec.Kind)
	if _, l := c.Group(); l.MemoryPercent > 0 {
		return limit * l.MemoryPercent / 100
	}
	return limit
}

// Grow counts more bytes of working memory, also if it fails. whole is the size of the buffers that the bytes belong to: the heap must have room to
// copy them once. An error means that this consumer must stop. Grow may stop another one instead.
func (c *Consumer) Grow(more, whole int64) error {
	g, p := c.gov, &c.gov.pools[c.spec.Kind]
	held, total := c.held.Add(more), p.held.Add(more)
	if held > c.peak.Load() {
		c.peak.Store(held)
	}
	if held >= notableBytes || total > p.limit {
		c.list()
	}
	if c.spec.Protected {
		return nil
	}
	if limit := c.MemoryLimit(); limit < p.limit && total > limit && held >= notableBytes {
		if err := g.arbitrate(c, c.tenant.Load().group, limit); err != nil {
			return err
		}
	}
	if total > p.limit {
		if err := g.arbitrate(c, nil, p.limit); err != nil {
			return err
		}
	}
	if whole < heapCheckBytes {
		return nil
	}
	return g.checkHeap(c, more+whole, 0)
}

// Shrink releases bytes that Grow has counted.
func (c *Consumer) Shrink(bytes int64) {
	c.held.Add(-bytes)
	c.gov.pools[c.spec.Kind].held.Add(-bytes)
}

// arbitrate decides who gives way while the consumers of c's kind may be above a limit: those of a group, or all if in is nil.
func (g *Governor) arbitrate(c *Consumer, in *group, limit int64) error {
	g.mu.Lock()
	victim, err := g.chooseVictim(c, in, limit)
	g.mu.Unlock()
	if victim == nil || victim == c {
		return err
	}
	victim.evict(err)
	return nil
}

// chooseVictim returns the consumer to stop, if any, and its error. The caller holds mu.
func (g *Governor) chooseVictim(c *Consumer, in *group, limit int64) (*Consumer, error) {
	var total, leaving int64
	var rivals []*Consumer
	byTenant := map[*tenant]int64{}
	for o := range g.notable {
		t, held := o.tenant.Load(), o.held.Load()
		if o.spec.Kind != c.spec.Kind || in != nil && t.group != in {
			continue
		}
		if total += held; o.Err() != nil {
			leaving += held
		} else if !o.spec.Protected {
			rivals = append(rivals, o)
			byTenant[t] += held
		}
	}
	if in == nil {
		total = g.Held(c.spec.Kind)
	}
	// A consumer that was stopped normally releases its memory at once. One that is blocked on its client must not let the total grow without a bound.
	if total-min(leaving, limit/2) <= limit {
		return nil, nil
	}
	largest := c
	for _, o := range rivals {
		if o.held.Load() > largest.held.Load() {
			largest = o
		}
	}
	if c.spec.Kind == View {
		if largest.held.Load() <= limit/8 { // many small ticks end by themselves
			return nil, nil
		}
		return largest, viewOverLimit(largest, in, limit)
	}
	// Within a role, the statement that asks last fails. It displaces only a statement of a role that holds much more than its own.
	victim, most := c, 2*byTenant[c.tenant.Load()]
	for _, o := range rivals {
		held := byTenant[o.tenant.Load()]
		if total <= limit+limit/2 && (held > most || held == most && victim != c && o.held.Load() > victim.held.Load()) {
			victim, most = o, held
		}
	}
	return victim, statementsOverLimit(largest, in, limit)
}

func viewOverLimit(v *Consumer, in *group, limit int64) error {
	bound := fmt.Sprintf("the node's limit is %s (a share of --memory)", SizeText(limit))
	if in != nil {
		bound = fmt.Sprintf("the limit of resource group %q is %s (memory_share)", in.name, SizeText(limit))
	}
	return viewTooLarge(v, bound)
}

func viewTooLarge(v *Consumer, bound string) error {
	return fault.SQL(fault.Exhausted, "54000", "%s produced too many rows in one tick: %s; join or expand fewer rows, or aggregate them in the same view",
		v.describe(), bound).WithReason(ReasonViewMemory)
}

func statementsOverLimit(largest *Consumer, in *group, limit int64) error {
	whose, setting := "on this node", "--query-memory-total"
	if in != nil {
		whose, setting = fmt.Sprintf("of resource group %q", in.name), "memory_share"
	}
	return fault.SQL(fault.Exhausted, "53200", "the statements %s need more than %s of memory in total (%s), and the largest is %s with %s; "+
		"retry when other statements have finished, or end one with CANCEL STATEMENT", whose, SizeText(limit), setting, largest.describe(), SizeText(largest.held.Load())).
		WithReason(ReasonQueryMemory).WithRetryAfter(RetryAfter)
}

// SizeText formats a number of bytes for a message.
func SizeText(bytes int64) string {
	switch {
	case bytes >= 10<<30:
		return fmt.Sprintf("%d GiB", bytes>>30)
	case bytes >= 1<<20:
		return fmt.Sprintf("%d MiB", bytes>>20)
	}
	return fmt.Sprintf("%d KiB", bytes>>10)
}
