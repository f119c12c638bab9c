package catalogcache

import (
	"cmp"
	"context"
	"slices"

	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// A replacement takes its name between two ticks. A node learns them from the ticks that it receives, and forgets them when it restarts. The leader
// therefore also records them in the catalog.

// Predecessor returns the view that a view has replaced, or nil if there was none or it has been dropped.
func (c *Snapshot) Predecessor(id uint64) *internalv1.ViewDef {
	hidden := c.HiddenViews()
	if at := slices.IndexFunc(hidden, func(v *internalv1.ViewDef) bool { return v.ReplacedBy == id }); at >= 0 {
		return hidden[at]
	}
	return nil
}

// SwapTick returns the tick at which a view replaced another one. It returns 0 if the view replaced none, or no longer has its name.
func (a *Applied) SwapTick(ctx context.Context, object uint64) (ids.Tick, error) {
	d := a.Current.Load().Views[ids.StreamID(object)]
	if d == nil || d.ReplacedBy != 0 {
		return 0, nil
	}
	return a.NamedSince(ctx, d, nil)
}

// NamedSince returns the tick at which a view replaced another one, or 0, even if it has since been replaced itself. predecessor may be nil.
func (a *Applied) NamedSince(ctx context.Context, d, predecessor *internalv1.ViewDef) (ids.Tick, error) {
	index := d.SwapIndex
	if d.ReplacedBy != 0 {
		index = predecessor.GetSwapIndex()
	}
	recorded := ids.Tick(d.FirstTick)
	if index == 0 {
		return recorded, nil
	}
	if recorded == 0 {
		return a.InEffect(ctx, index)
	}
	if _, first, ok := a.Clock.Change(index); ok { // a leader that took over after the swap may have recorded a later tick
		return min(first, recorded), nil
	}
	return recorded, nil
}

// AgreedSwapTick is NamedSince with the same result on all nodes: it waits for the leader's record.
func (a *Applied) AgreedSwapTick(ctx context.Context, view ids.StreamID) (ids.Tick, error) {
	var d *internalv1.ViewDef
	err := a.Await(ctx, func(c *Snapshot) (bool, error) {
		d = c.Views[view]
		return d.GetSwapIndex() == 0 || d.FirstTick != 0 || d.ReplacedBy != 0 && c.Predecessor(d.Id) == nil, nil
	})
	if err != nil || d == nil {
		return 0, err
	}
	first, err := a.NamedSince(ctx, d, a.Current.Load().Predecessor(d.Id))
	return cmp.Or(ids.Tick(d.FirstTick), first), err
}

// LastReadable returns the last tick at which a replaced view may be read. ok is false if there is no such limit yet.
func (a *Applied) LastReadable(object ids.StreamID) (last ids.Tick, ok bool) {
	c := a.Current.Load()
	d := c.Views[object]
	if d == nil || d.ReplacedBy == 0 {
		return 0, false
	}
	if next := c.Views[ids.StreamID(d.ReplacedBy)]; next.GetWidening().GetFrom() == d.Id { // the two have the same rows
		last, ok = a.LastReadable(ids.StreamID(next.Id))
		return max(last, ids.Tick(d.LastTick)), ok
	}
	before, _, ok := a.Clock.Change(d.SwapIndex)
	return max(before, ids.Tick(d.LastTick)), ok
}
