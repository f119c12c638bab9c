package monitor

import (
	"context"
	"time"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/peers"
	"github.com/millrace/millrace/cluster/queues"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/service/health"
)

func (mon *Monitor) queueFacts(ctx context.Context, c *catalogcache.Snapshot) (out []health.Queue) {
	ctx, cancel := context.WithTimeout(ctx, peers.AskTimeout)
	defer cancel()
	for _, q := range mon.Queues.Status(ctx) {
		stream := c.Streams[ids.StreamID(q.Def.Stream)]
		if stream == nil {
			continue
		}
		superseded := len(stream.Stream.PrimaryKey) > 0 || catalog.IsCompactedTopic(stream) // their logs lose old values all the time
		out = append(out, health.Queue{
			Name: q.Name, Source: q.Source, Error: q.Error, Holds: q.Holds,
			Discarded: q.Discarded > 0 && !superseded && mon.Logs.Time().Sub(q.DiscardedAt) < time.Hour,
		})
	}
	return out
}

// ReportQueues reports the metrics of the queues that have shards on this node.
func ReportQueues(to *Scrape, local []queues.Status) {
	reported := map[[2]string]bool{} // a queue may have the name and the source of an older share group
	for _, q := range local {
		labels := [2]string{q.Name, q.Source}
		if len(q.Shards) == 0 || reported[labels] {
			continue
		}
		reported[labels] = true
		to.Put("queue_backlog_jobs", float64(q.Backlog), labels[:]...)
		to.Put("queue_in_flight_jobs", float64(q.InFlight), labels[:]...)
		to.Put("queue_delayed_jobs", float64(q.Delayed), labels[:]...)
		to.Put("queue_oldest_job_seconds", q.Oldest.Seconds(), labels[:]...)
		to.Put("queue_acknowledged_total", float64(q.Acknowledged), labels[:]...)
		to.Put("queue_failures_total", float64(q.Failures), labels[:]...)
		to.Put("queue_dead_total", float64(q.Dead), labels[:]...)
		to.Put("queue_discarded_total", float64(q.Discarded), labels[:]...)
	}
}
