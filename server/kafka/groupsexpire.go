package kafka

import (
	"context"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/server/kafka/consumers"
)

const (
	// offsetRetention is the default of offsets.retention.minutes.
	offsetRetention = 7 * 24 * time.Hour
	// sweepEvery is how often offsets are looked for that are to go.
	sweepEvery = time.Minute
)

// run periodically deletes the offsets that have expired or whose topics were dropped, and the groups that have none left.
func (gc *groupCoordinator) run(ctx context.Context) {
	tick := time.NewTicker(sweepEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		for _, l := range gc.leads() {
			l.sweep(gc.now())
		}
	}
}

func (l *groupLead) sweep(now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lost {
		return
	}
	topics, ignore := l.coord.view.topics(), func(error) {} // tried again at the next time
	for _, g := range l.groups {
		gone := g.expired(topics, now)
		switch idle := g.presence(topics).emptySince; {
		case g.share != nil && len(topics.subscriptions()[g.name]) > 0: // as in Kafka, its offsets do not expire
		case g.vacant() && len(g.pending) == 0 && len(gone) == len(g.offsets) && (len(gone) > 0 || now.Sub(idle) > sweepEvery):
			g.forget(ignore)
			g.settle()
		default:
			g.remove(gone, ignore)
		}
	}
}

// expired returns the partitions whose offsets are to go. Offsets of a group that has members are kept as long as they consume the topic; else the
// time counts from the last commit, or from when the last member left, whichever is later.
func (g *consumerGroup) expired(t *topics, now time.Time) (gone []place) {
	if is, current := t.ofSource(g.name); is {
		for at, o := range g.offsets {
			if !current && now.Sub(time.UnixMilli(o.CommittedMs)) > sweepEvery { // this node may not have heard of the source yet
				gone = append(gone, at)
			}
		}
		return gone
	}
	d, retention := g.presence(t), t.duration(&offsetRetentionSetting, "", time.Minute)
	consumed, ok := g.subscribed()
	for at, o := range g.offsets {
		since := time.UnixMilli(o.CommittedMs)
		topic := t.ownerOf(at, o)
		if topic == nil {
			if now.Sub(since) > sweepEvery { // a topic may be so new that this node hasn't heard of it
				gone = append(gone, at)
			}
			continue
		}
		if catalog.KeepsOffset(topic.def, o.CommittedMs) {
			continue
		}
		switch {
		case d.state == consumers.Empty:
			if d.protocolType != "" && d.emptySince.After(since) {
				since = d.emptySince
			}
		case d.state != consumers.Stable || !ok || consumed(topic.name):
			continue
		}
		if o.ExpiresMs != 0 && now.UnixMilli() >= o.ExpiresMs || o.ExpiresMs == 0 && now.Sub(since) >= retention {
			gone = append(gone, at)
		}
	}
	return gone
}
