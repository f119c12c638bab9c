package sinks

import (
	"context"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/internaltable"
)

// Subscribers are the named subscribers, whose changes are retained too.
type Subscribers interface {
	// Held returns the tick after which each view with subscribers must retain its changes, by the view's name.
	Held(context.Context) (map[string]ids.Tick, error)
}

// hasSubscribers reports whether the cluster has ever had a named subscriber.
func hasSubscribers(c *catalogcache.Snapshot) bool {
	return c.Internal(c.ByName[internaltable.Subscribers])
}

// subscribed lists the views that have named subscribers. Until those are known, any view may have one. The caller holds r.mu.
func (r *Runner) subscribed(c *catalogcache.Snapshot) (out []durableReader) {
	if !hasSubscribers(c) {
		return nil
	}
	for _, v := range c.State.Views {
		if tick, ok := r.held[v.Name]; v.Replaces == 0 && v.ReplacedBy == 0 && (ok || r.held == nil) {
			out = append(out, durableReader{view: ids.StreamID(v.Id), taken: tick})
		}
	}
	return out
}

// refreshSubscribers reads the positions of the named subscribers.
func (r *Runner) refreshSubscribers(ctx context.Context, c *catalogcache.Snapshot) {
	held, err := r.Subscribers.Held(ctx)
	if err != nil {
		r.Log.Debug("cannot read the positions of subscribers", "error", err)
		return
	}
	r.mu.Lock()
	r.held = held
	r.mu.Unlock()
	r.retainChanges(c)
}
