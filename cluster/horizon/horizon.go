package horizon

import (
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
)

// Horizon has the lowest ticks at which a strict read may run. It is immutable. A nil Horizon requires no tick.
type Horizon struct {
	closed   ids.Tick            // the highest that a partition has closed
	base     ids.Tick            // required for every relation
	highest  ids.Tick            // sufficient for every relation
	unclosed map[uint64]ids.Tick // by stream, the ticks above base
}

// All returns a tick that is sufficient for every relation.
func (h *Horizon) All() ids.Tick {
	if h == nil {
		return 0
	}
	return h.highest
}

// Of returns a tick that is sufficient for one relation. It is already closed unless a log below that relation has just been written.
func (h *Horizon) Of(c *catalogcache.Snapshot, relation uint64) ids.Tick {
	if h == nil {
		return 0
	}
	tick := h.base
	if tick == h.highest {
		return tick
	}
	for _, id := range c.Graph.InputsFirst([]uint64{relation}) {
		tick = max(tick, h.unclosed[id])
		if c.Views[ids.StreamID(id)] == nil {
			continue
		}
		o := c.Objects[ids.StreamID(id)]
		if o == nil { // it is being replaced, and may be a table whose log is not known here
			return h.highest
		}
		tick = max(tick, h.unclosed[o.Stream.GetId()])
	}
	return tick
}

// IsClosed reports whether a tick closes without a further one being issued.
func (h *Horizon) IsClosed(tick ids.Tick) bool { return h == nil || tick <= h.closed }

// require records that a log may have an acknowledged write at a tick. Log 0 stands for any log.
func (h *Horizon) require(c *catalogcache.Snapshot, log uint64, tick ids.Tick) {
	h.highest = max(h.highest, tick)
	def := c.Streams[ids.StreamID(log)]
	if def == nil || def.Widening != nil { // the rows of a widened table may be read from its other log
		h.base = max(h.base, tick)
		return
	}
	if topic := def.Stream.Topic.GetLaneOf(); topic != 0 {
		log = topic
	}
	if h.unclosed == nil {
		h.unclosed = map[uint64]ids.Tick{}
	}
	h.unclosed[log] = max(h.unclosed[log], tick)
}
