package views

import (
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/views/exchange"
	"github.com/millrace/millrace/views/source"
)

// open replaces a source's feed by one at the position that the group has reached. It returns nil if the group has stopped, or if old is
// neither nil nor the current feed.
func (g *group) open(src int, from exchange.Endpoint, old *exchange.Feed) *exchange.Feed {
	window := g.rt.window()
	g.mu.Lock()
	defer g.mu.Unlock()
	sub := &g.feeds[src]
	if old != nil && sub.feed != old {
		return nil
	}
	was := g.state.Broken()
	pos, ok := g.state.Open(src, window)
	if !ok {
		g.lookIfBroken(was)
		return nil
	}
	in := g.plan.Inputs[g.sources[src].Input]
	req := source.Request{Consumer: in.Consumer, TimesOnly: in.Leaf < 0, Position: pos, Window: window, Durable: sub.durable, Swapped: !g.view.inheriting.Load()}
	for _, t := range g.targets {
		req.LastResort = req.LastResort || t.lastResort && !g.state.Heard(src)
		req.Targets = append(req.Targets, t.at.Slot)
		if t.loaded.Tick < g.view.Created && !g.derived(src) {
			req.Stops = append(req.Stops, t.loaded.Positions[src].Offset)
		}
	}
	sub.feed = exchange.NewFeed(g, exchange.FeedSpec{Index: src, Input: in, Partition: g.sources[src].Partition, From: from, Request: req})
	return sub.feed
}

// start opens a source's feed and attaches it.
func (g *group) start(src int, from exchange.Endpoint) {
	if f := g.open(src, from, nil); f != nil && f.Start() != nil {
		g.lost(f)
	}
}

// feedOf returns the current feed of a source.
func (g *group) feedOf(src int) *exchange.Feed {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.feeds[src].feed
}

// lost forgets a feed that its source gave up.
func (g *group) lost(f *exchange.Feed) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.feeds[f.Index].feed == f {
		g.feeds[f.Index].feed = nil
		was := g.state.Broken()
		g.state.Lose(f.Index)
		g.lookIfBroken(was)
	}
}

// lookIfBroken has the runtime take the group down once it has to begin again at what it has stored. Called with mu held.
func (g *group) lookIfBroken(was bool) {
	if !was && g.state.Broken() {
		g.rt.events.requestRepair()
	}
}

// Reopen implements exchange.Consumer.
func (g *group) Reopen(f *exchange.Feed) *exchange.Feed { return g.open(f.Index, f.From, f) }

// Interrupted implements exchange.Consumer. For a log, the Configure call that stopped the source opens the next feed.
func (g *group) Interrupted(f *exchange.Feed) {
	if g.lost(f); g.derived(f.Index) {
		g.rt.reopenSoon()
	}
}

// exchangeNode implements exchange.Node.
type exchangeNode struct{ rt *Runtime }

func (n exchangeNode) ClusterID() string { return n.rt.all.Load().clusterID }

func (n exchangeNode) Primaries() []ids.PartitionID { return n.rt.all.Load().primaries }

func (n exchangeNode) Watch(view ids.StreamID) {
	if v := n.rt.all.Load().views[view]; v != nil {
		n.rt.priority.watchHere(v)()
	}
}

func (n exchangeNode) Source(v ids.StreamID, index int, p ids.PartitionID, epoch ids.Epoch) (*source.Source, error) {
	rt := n.rt
	rt.reg.mu.Lock()
	defer rt.reg.mu.Unlock()
	s := rt.reg.sources[sourceKey{v, index, p}]
	switch {
	case s == nil:
		return nil, fault.New(fault.NotPrimary, "exchange: this node does not read input for view %d in partition %d", v, p)
	case s.Epoch() != epoch:
		return nil, fault.New(fault.Stale, "exchange: partition %d is in epoch %d on this node, not %d", p, s.Epoch(), epoch)
	}
	return s, nil
}
