package monitor

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/peers"
	"github.com/millrace/millrace/cluster/stats"
	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/internal/slowlock"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/service/connectors"
	"github.com/millrace/millrace/service/erasure"
	"github.com/millrace/millrace/service/health"
	"github.com/millrace/millrace/sql/syntax"
)

// problemsTTL is how long the list of problems is cached.
const problemsTTL = time.Second

// explainedViews bounds the lagging views whose bottleneck is diagnosed, which needs the statistics of all their stages.
const explainedViews = 5

// problemCache holds the last list of problems.
type problemCache struct {
	mu   slowlock.Mutex // held during a refresh, so concurrent callers share its result
	at   time.Time
	last []health.Problem
}

// Problems returns the cluster's problems, worst first. It works on any node. An unreachable node is itself reported, and its local problems
// are missing.
func (mon *Monitor) Problems(ctx context.Context) ([]health.Problem, error) {
	if c := mon.Applied.Snapshot(); c == nil || c.State.ClusterId == "" {
		return nil, fault.New(fault.Unavailable, "%s", mon.Readiness.noCluster()).WithReason("NOT_READY").WithRetryAfter(retry.Soon)
	}
	f := &mon.found
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.at.IsZero() || time.Since(f.at) > problemsTTL {
		facts := mon.facts(ctx)
		if err := ctx.Err(); err != nil {
			return nil, err // missing answers would be this caller's timeout, not the cluster's problem
		}
		f.at, f.last = time.Now(), health.Find(facts)
	}
	return slices.Clone(f.last), nil
}

// facts collects the facts from the leader and all nodes.
func (mon *Monitor) facts(ctx context.Context) health.Facts {
	c := mon.Applied.Snapshot()
	var g errgroup.Group
	var overview *internalv1.ClusterOverview
	var answers []*internalv1.HealthResponse // by member
	var silent []string
	var queues []health.Queue
	var failing map[string][]string
	g.Go(func() error { failing = mon.failingRules(ctx); return nil })
	g.Go(func() error { queues = mon.queueFacts(ctx, c); return nil })
	g.Go(func() error { overview, _ = mon.overviewOf(ctx); return nil })
	g.Go(func() error { answers, silent = mon.allHealth(ctx, c); return nil })
	_ = g.Wait() // the goroutines return no errors
	f := health.Facts{Leader: overview != nil, Replicas: int(c.State.Replicas), Logins: !mon.Applied.Policy().Open(), Queues: queues, FailingRules: failing}
	for _, m := range c.State.Members {
		f.Shrunk = f.Shrunk || m.State == internalv1.MemberState_MEMBER_STATE_DRAINED || m.State == internalv1.MemberState_MEMBER_STATE_REMOVED
	}
	f.Voters, f.Missing, _ = mon.Coord.NoQuorum()
	f.Nodes, f.Zones = nodeFacts(c, overview, answers), health.Zones(c.State)
	full, conflicts := mon.explainAbsences(ctx, c, func(m *internalv1.Member) bool {
		return overview == nil || slices.Contains(silent, m.Id) || slices.ContainsFunc(f.Nodes, func(n health.Node) bool { return n.Name == m.Name && n.Silenced() })
	})
	f.Conflicts = conflicts
	for i := range f.Nodes {
		f.Nodes[i].NoRoom = slices.Contains(full, f.Nodes[i].Name)
	}
	for _, u := range c.Unauthorized() {
		f.Unauthorized = append(f.Unauthorized, health.Unauthorized{Kind: u.Kind, Name: u.Name, Refusal: u.Refusal.Error()})
	}
	for _, h := range answers {
		f.Scrubs = append(f.Scrubs, h.GetScrub())
		for _, d := range h.GetDeliveryFailures() {
			f.Deliveries = append(f.Deliveries, health.Delivery{Receiver: d.Receiver, Alert: d.Alert, Error: d.Error})
		}
	}
	for _, r := range c.State.Receivers {
		if syntax.LacksSecret(r.Type, r.Urls, r.Options) {
			f.Secretless = append(f.Secretless, r.Name)
		}
	}
	f.Partitions, f.MaxPartitions = partitionFacts(c, overview), catalog.MaxPartitions
	f.Streams = mon.streamFacts(c, answers)
	f.Archives, f.Damage = archiveFacts(c, answers)
	for _, s := range catalog.SuspendedStreams(c.State) {
		f.Suspended = append(f.Suspended, health.Suspended{Stream: s.Name, Statement: syntax.RetentionStatement(s.Name, s.RetentionUs, s.RetentionBytes)})
	}
	for _, job := range c.State.Jobs {
		if job.Kind == internalv1.Job_KIND_INSPECT_TABLE && job.Error.GetSqlState() == catalog.InconsistentState {
			f.Tables = append(f.Tables, health.Inconsistency{Table: job.Name, Findings: job.Error.Message, Job: job.Id})
		}
		for _, found := range job.Upgrade.GetFindings() {
			// The operator may have replaced or dropped the object since the job's last attempt.
			if name := c.NameOf(found.Object); c.ByName[name] != nil && c.Newest(found.Object) == found.Object {
				f.Unmigrated = append(f.Unmigrated, health.UpgradeFinding{Object: name, Text: found.Text, Remedy: found.Remedy, Job: job.Id})
			}
		}
		if job.Kind == internalv1.Job_KIND_ERASE && job.Error != nil && mon.Logs.Time().Sub(time.UnixMicro(job.StartedUs)) > 5*time.Minute {
			f.Erasures = append(f.Erasures, health.BlockedErasure{Relation: job.Name, Error: job.Error.Message, Job: job.Id})
		}
	}
	recently := mon.Logs.Time().Add(-health.ReportedFor)
	f.Unerased, f.Recovery = erasure.Incomplete(c, recently), recoveryFacts(c.State, recently)
	f.Views = mon.viewFacts(ctx, c, answers)
	f.ViewCopies, f.Differences = viewCopyFacts(c, overview), mon.Verifier.Differences()
	addPauseFacts(&f, c)
	f.Loads, f.Workloads = loadFacts(c, answers, f.Views), workloadFacts(c, answers, f.Views)
	f.Connectors = connectorFacts(c, answers, mon.Logs.Time())
	return f
}

// allHealth asks every member that is not known to be dead, and also returns the IDs of those that do not answer.
func (mon *Monitor) allHealth(ctx context.Context, c *catalogcache.Snapshot) (answers []*internalv1.HealthResponse, silent []string) {
	req := &internalv1.HealthRequest{BehindUs: uint64(health.BehindAfter.Microseconds())}
	return peers.AskAll(ctx, mon.Peers, c, peers.AskTimeout, func(ctx context.Context, client internalv1.QueryClient) (*internalv1.HealthResponse, error) {
		if client == nil {
			return mon.LocalHealth(req)
		}
		return client.Health(ctx, req)
	})
}

// nodeFacts combines the leader's view of the members with their own reports. answers is nil if they were not asked.
func nodeFacts(c *catalogcache.Snapshot, o *internalv1.ClusterOverview, answers []*internalv1.HealthResponse) []health.Node {
	status := map[string]*internalv1.MemberStatus{}
	for _, m := range o.GetMembers() {
		status[m.Id] = m
	}
	primaries := map[string]int{}
	for _, p := range c.State.Partitions {
		primaries[p.Primary]++
	}
	var out []health.Node
	for i, m := range c.State.Members {
		if m.State == internalv1.MemberState_MEMBER_STATE_REMOVED {
			continue
		}
		node := health.Node{Name: m.Name, State: stateName(m.State), Primaries: primaries[m.Id]}
		if until := maintenanceUntil(c, m); until != 0 {
			node.Maintenance = time.UnixMicro(until)
		}
		if s := status[m.Id]; s != nil {
			node.State, node.Silent, node.Slow = stateName(s.State), time.Duration(s.SilentUs)*time.Microsecond, s.Slow
			node.Lossy, node.Lagging, node.Delay = s.Lossy, s.Lagging, s.Delay
			for _, id := range s.Apart {
				node.Apart = append(node.Apart, c.Name(id))
			}
			for _, h := range s.Report.GetHeld() {
				node.Held = append(node.Held, h.Partition)
			}
		}
		if answers != nil && answers[i] != nil {
			h := answers[i]
			node.DiskFree, node.DiskReserve, node.DiskShort = h.DiskFreeBytes, h.DiskReserveBytes, h.DiskShort
			node.Key, node.Cores, node.Processors = h.EncryptionKey, float64(h.Cores), int(h.Processors)
			node.LargestView = c.NameOf(h.LargestView)
			node.Exposed, node.RequiresTLS = len(h.Exposed) > 0, h.Tls.GetRequired()
			if t := h.Tls; t != nil {
				node.Unprotected, node.Unusable, node.Expiring, node.Expires = !t.Required, t.Problem, t.Expiring, time.UnixMicro(t.ExpiresUs)
			}
		}
		out = append(out, node)
	}
	return out
}

// partitionFacts returns the replication state of each partition, as the leader sees it.
func partitionFacts(c *catalogcache.Snapshot, o *internalv1.ClusterOverview) []health.Partition {
	type led struct {
		p    uint32
		node string
	}
	refusing, away, short, copying := map[led]bool{}, map[string]bool{}, map[string]bool{}, map[uint32]bool{}
	for _, m := range o.GetMembers() {
		away[m.Id] = m.State == internalv1.MemberState_MEMBER_STATE_SUSPECT || m.State == internalv1.MemberState_MEMBER_STATE_DEAD
		short[m.Id] = m.Report.GetDiskShort()
		for _, p := range m.Report.GetRefusing() {
			refusing[led{p, m.Id}] = true
		}
	}
	stuck := map[uint32]bool{}
	for _, m := range o.GetMoves() {
		copying[m.Partition], stuck[m.Partition] = true, stuck[m.Partition] || short[m.To] || short[m.From]
	}
	out := make([]health.Partition, len(c.State.Partitions))
	for i, p := range c.State.Partitions {
		out[i] = health.Partition{ID: p.Id, Copying: copying[p.Id], Stuck: stuck[p.Id], Refuses: p.Primary == "" || away[p.Primary] || refusing[led{p.Id, p.Primary}]}
		for _, node := range p.InSync {
			if !away[node] {
				out[i].InSync++
				if short[node] {
					out[i].Short++
				}
			}
		}
	}
	return out
}

// streamFacts sums the nodes' reports on streams.
func (mon *Monitor) streamFacts(c *catalogcache.Snapshot, answers []*internalv1.HealthResponse) []health.Stream {
	sums := map[uint64]*internalv1.StreamHealth{}
	for _, h := range answers {
		for _, s := range h.GetStreams() {
			id := c.Whole(s.Stream)
			sum := sums[id]
			if sum == nil {
				sum = &internalv1.StreamHealth{}
				sums[id] = sum
			}
			sum.Appended += s.Appended
			sum.Dead += s.Dead
			sum.Partitions += s.Partitions
			sum.LastTick = max(sum.LastTick, s.LastTick)
		}
	}
	now, _ := mon.Coord.LastTick()
	var out []health.Stream
	for _, d := range c.State.Streams {
		sum := sums[d.Stream.Id]
		if sum == nil {
			continue
		}
		s := health.Stream{Name: d.Stream.Name, Appended: sum.Appended, Dead: sum.Dead}
		if after := quietAfter(d.Stream); after > 0 && int(sum.Partitions) == c.Partitions() { // a missing partition might have newer records
			s.QuietAfter, s.Quiet = after, time.Duration(max(0, int64(now)-int64(sum.LastTick)))*time.Microsecond
		}
		out = append(out, s)
	}
	return out
}

// viewFacts combines the nodes' reports on unhealthy views, and diagnoses those with the most lag.
func (mon *Monitor) viewFacts(ctx context.Context, c *catalogcache.Snapshot, answers []*internalv1.HealthResponse) []health.View {
	totals := map[uint64]*stats.ViewTotals{}
	for _, h := range answers {
		stats.AddViews(totals, &internalv1.StatsResponse{Views: h.GetViews()})
	}
	last, _ := mon.Coord.LastTick()
	type found struct {
		health.View
		def *internalv1.ViewDef
	}
	var views []found
	for id, v := range totals {
		d := c.Views[ids.StreamID(id)]
		if d.GetReplaces() != 0 && d.Table == 0 && v.State == "failed" {
			views = append(views, found{health.View{Name: d.Name, State: v.State, Error: v.LastError, Replacing: catalog.Group(c.State, d)[0].Name}, d})
		}
		if d == nil || catalogcache.Hidden(d) {
			continue
		}
		lag := time.Duration(max(0, int64(last)-int64(v.Tick))) * time.Microsecond
		views = append(views, found{health.View{Name: d.Name, State: v.State, Error: v.LastError, Lag: lag}, d})
	}
	slices.SortFunc(views, func(a, b found) int { return cmp.Or(-cmp.Compare(a.Lag, b.Lag), cmp.Compare(a.Name, b.Name)) })
	out := make([]health.View, len(views))
	explained := 0
	for i, v := range views {
		if v.State == "live" && explained < explainedViews {
			explained++
			if s := mon.Stats.ViewStatus(c, v.def, mon.Stats.ViewTotals(ctx, v.def.Id)[v.def.Id]); s.WaitsFor != nil {
				v.WaitsFor, v.Missing = fmt.Sprint(s.WaitsFor), s.Missing
			}
		}
		out[i] = v.View
	}
	return out
}

// connectorFacts combines the nodes' reports on unhealthy sources and sinks.
func connectorFacts(c *catalogcache.Snapshot, answers []*internalv1.HealthResponse, now time.Time) (out []health.Connector) {
	sources, sinks := connectors.ConnectedIn(c)
	for _, x := range append(sources, sinks...) {
		for _, h := range answers {
			i := slices.IndexFunc(h.GetConnectors(), func(st *internalv1.ConnectorStatus) bool { return st.Object == x.Status.Object })
			if i < 0 || x.By.Paused {
				continue
			}
			x.Status = h.Connectors[i]
			f := health.Connector{Name: x.Name, Sink: x.Sink, Failed: x.Status.State == connect.Failed, Error: x.Status.Error}
			f.Working, f.DeadLetters = !troubled(x.Status), x.Status.DeadLetters > 0
			if x.Sink && x.Status.Tick > 0 {
				f.Behind = max(0, now.Sub(time.UnixMicro(int64(x.Status.Tick))))
			}
			out = append(out, f)
			break
		}
	}
	return out
}
