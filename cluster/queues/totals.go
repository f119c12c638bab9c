package queues

import (
	"maps"
	"sync"

	"github.com/millrace/millrace/cluster/queues/ledger"
)

// Totals counts the outcomes of jobs.
type Totals struct{ Acknowledged, Failures, Dead, Discarded int64 }

func totalsOf(p ledger.Position) Totals {
	return Totals{p.Acknowledged, p.Failures, p.Dead, p.Discarded}
}

// nodeTotals has the outcomes that this process has handled, by queue. Unlike the stored totals, they do not jump when a partition moves, which
// would distort the rates of metrics.
type nodeTotals struct {
	mu sync.Mutex
	of map[uint64]Totals
}

// add counts what a shard has done between two readings of its totals.
func (n *nodeTotals) add(queue uint64, was, now Totals) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.of == nil {
		n.of = map[uint64]Totals{}
	}
	t := n.of[queue]
	n.of[queue] = Totals{
		t.Acknowledged + now.Acknowledged - was.Acknowledged, t.Failures + now.Failures - was.Failures, t.Dead + now.Dead - was.Dead, t.Discarded + now.Discarded - was.Discarded,
	}
}

func (n *nodeTotals) get(queue uint64) Totals {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.of[queue]
}

func (n *nodeTotals) forgetDropped(l *layout) {
	n.mu.Lock()
	defer n.mu.Unlock()
	maps.DeleteFunc(n.of, func(queue uint64, _ Totals) bool { return l.dropped(queue) })
}
