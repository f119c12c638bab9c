package monitor

import (
	"cmp"
	"context"
	gometrics "runtime/metrics"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/peers"
	"github.com/millrace/millrace/cluster/queues"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/partition"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/service/health"
	"github.com/millrace/millrace/views"
)

// The names of the series in a node's history.
const (
	historyRecords      = "records"      // per stream: appended records per second
	historyBytes        = "bytes"        // per stream: appended bytes per second
	historyDead         = "dead"         // per stream: dead letters per second
	historyLag          = "lag"          // per view: lag in seconds
	historyBacklog      = "backlog"      // per queue: unfinished jobs
	historyAcknowledged = "acknowledged" // per queue: jobs per second
	historyFailures     = "failures"     // per queue: failed attempts per second
	historyMemory       = "memory"       // resident bytes of the process
	historyDiskFree     = "disk_free"    // bytes
	historyStatements   = "statements"   // per second
	historyErrors       = "errors"       // per second: failed statements, rejected appends, dead letters and failed expressions in views
)

// maxSampledQueues bounds the queues that have a history. They are the oldest ones.
const maxSampledQueues = 256

// Series is one metric of one node over time, oldest value first.
type Series struct {
	Node, Name, Object string  // Object is a stream, view or queue, or empty for the node itself
	At                 []int64 // milliseconds since 1970
	Values             []float64
}

// History returns the series of all nodes since a time, for at most the last hour. Unreachable nodes are omitted.
func (mon *Monitor) History(ctx context.Context, since time.Time) ([]Series, error) {
	c := mon.Applied.Snapshot()
	if c == nil {
		return nil, catalogcache.NotReady()
	}
	req := &internalv1.HistoryRequest{SinceMs: since.UnixMilli()}
	answers, _ := peers.AskAll(ctx, mon.Peers, c, peers.AskTimeout, func(ctx context.Context, client internalv1.QueryClient) (*internalv1.HistoryResponse, error) {
		if client == nil {
			return mon.LocalHistory(req.SinceMs), nil
		}
		return client.History(ctx, req)
	})
	var out []Series
	for i, h := range answers {
		for _, f := range h.GetFigures() {
			if len(f.Values) <= len(h.AtMs) {
				out = append(out, Series{c.State.Members[i].Name, f.Name, f.Object, h.AtMs[len(h.AtMs)-len(f.Values):], f.Values})
			}
		}
	}
	slices.SortFunc(out, func(a, b Series) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Object, b.Object), cmp.Compare(a.Node, b.Node))
	})
	return out, ctx.Err()
}

// LocalHistory returns this node's samples after a time, in milliseconds since 1970.
func (mon *Monitor) LocalHistory(sinceMs int64) *internalv1.HistoryResponse {
	return mon.samples.since(sinceMs)
}

// totals are the counters of this process at one moment.
type totals struct {
	at                 time.Time
	taken              map[ids.StreamID]partition.Taken
	dead               map[ids.StreamID]uint64
	views              []views.Brief
	queues             map[uint64]queues.Status // without their shards
	statements, errors uint64
}

func (mon *Monitor) totals() totals {
	t := totals{at: time.Now(), taken: mon.Logs.Taken(), dead: mon.DeadLetters.Arrived(), views: mon.Views.Briefs()}
	t.queues = map[uint64]queues.Status{}
	for _, q := range mon.Queues.LocalStatus() {
		if q.Shards = nil; q.Def.Name != "" && len(t.queues) < maxSampledQueues {
			t.queues[q.Def.Id] = q
		}
	}
	t.statements, t.errors = mon.Metrics.statementCounts()
	t.errors += mon.Logs.Load().Refused
	for _, dead := range t.dead {
		t.errors += dead
	}
	for _, v := range t.views {
		t.errors += v.Errors
	}
	return t
}

// RunSampler records the history until ctx ends.
func (mon *Monitor) RunSampler(ctx context.Context) error {
	last := mon.totals()
	mon.recent.note(last)
	logKeys := logSampler{logs: mon.Logs}
	turn := mon.Chores.Every(sampleEvery)
	defer turn.Stop()
	for turn.Await(ctx) == nil {
		now := mon.totals()
		mon.cpu.read(mon.Started) // keeps the interval of the next reading short
		if c := mon.Applied.Snapshot(); c != nil {
			mon.samples.add(now.at, mon.sample(c, last, now))
			mon.loads.note(append(logKeys.take(c), mon.Views.TakeKeyLoads()...))
		}
		mon.recent.note(now)
		last = now
	}
	return nil
}

// sample computes the values of all series for the interval between last and now.
func (mon *Monitor) sample(c *catalogcache.Snapshot, last, now totals) map[seriesKey]float64 {
	seconds := max(now.at.Sub(last.at).Seconds(), 1e-3)
	rate := func(from, to uint64) float64 { return float64(to-min(to, from)) / seconds }
	mon.Metrics.chooseLabels(c, now)
	out := map[seriesKey]float64{}
	for id, d := range c.Streams {
		if d.Internal {
			continue
		}
		label := mon.Metrics.streams.of(ids.StreamID(c.Whole(uint64(id))))
		out[seriesKey{historyRecords, label}] += rate(last.taken[id].Records, now.taken[id].Records)
		out[seriesKey{historyBytes, label}] += rate(last.taken[id].Bytes, now.taken[id].Bytes)
		if !catalogcache.AlwaysDecodes(d.Stream) {
			out[seriesKey{historyDead, label}] += rate(last.dead[id], now.dead[id])
		}
	}
	for _, v := range now.views {
		if d := c.Views[v.View]; hasMetrics(c, d) && v.State == views.StateLive { // other views lag by design, or have no tick
			f := seriesKey{historyLag, mon.Metrics.views.of(v.View)}
			out[f] = max(out[f], mon.Applied.Clock.Lag(v.Tick).Seconds())
		}
	}
	for id, q := range now.queues {
		out[seriesKey{historyBacklog, q.Name}] = float64(q.Backlog)
		out[seriesKey{historyAcknowledged, q.Name}] = rate(uint64(last.queues[id].Acknowledged), uint64(q.Acknowledged))
		out[seriesKey{historyFailures, q.Name}] = rate(uint64(last.queues[id].Failures), uint64(q.Failures))
	}
	out[seriesKey{historyMemory, ""}] = float64(residentBytes())
	out[seriesKey{historyDiskFree, ""}] = float64(mon.LogStore.Metrics().DiskFreeBytes)
	out[seriesKey{historyStatements, ""}] = rate(last.statements, now.statements)
	out[seriesKey{historyErrors, ""}] = rate(last.errors, now.errors)
	return out
}

func lagSeconds(newest, tick ids.Tick) float64 {
	return float64(newest-min(newest, tick)) / 1e6
}

// recentTotals keeps one copy of the totals per minute for health.Window, from which recent activity is computed.
type recentTotals struct {
	mu    sync.Mutex
	marks []totals // the oldest first
}

const recentStep = time.Minute

func (r *recentTotals) note(t totals) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if n := len(r.marks); n > 0 && t.at.Sub(r.marks[n-1].at) < recentStep {
		return
	}
	for len(r.marks) > 1 && t.at.Sub(r.marks[1].at) >= health.Window {
		r.marks = slices.Delete(r.marks, 0, 1)
	}
	r.marks = append(r.marks, t)
}

// start returns the totals at the start of the window. They are zero just after the process has started.
func (r *recentTotals) start() totals {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.marks) == 0 {
		return totals{}
	}
	return r.marks[0]
}

// residentBytes returns the process's resident memory. If the operating system does not report it, the result is the Go runtime's, which
// excludes the stores.
func residentBytes() uint64 {
	if n, ok := resource.ResidentBytes(); ok {
		return uint64(n)
	}
	s := []gometrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	gometrics.Read(s)
	return s[0].Value.Uint64() - s[1].Value.Uint64()
}
