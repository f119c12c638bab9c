package resource

import "time"

// Appends are not metered, so their CPU time is estimated. They stop being light at about 10 MB or 12,000 batches a second.
const (
	appendBatchCost = 20 * time.Microsecond
	appendByteCost  = 25 * time.Nanosecond
)

// NoteAppend records a batch that this node stores for a stream. Steady appends are light work, which roles other than the stream's owner must not
// delay. A bulk load is not: it saturates the node by itself, and would keep all other roles at their least pace.
func (g *Governor) NoteAppend(owner uint64, bytes int64) {
	t := (*g.byRole.Load())[owner]
	if t == nil {
		return
	}
	now, cost := g.now(), int64(appendBatchCost)+bytes*int64(appendByteCost)
	if t.appends.add(cost, cost, now); t.appends.Load()-now > int64(busyDebt) {
		return
	}
	if t.lightAppends.note(now); t.lightAppends.steady(now) {
		g.lightAppends.note(owner, now)
	}
}
