package backend

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/logreader"
	"github.com/millrace/millrace/cluster/peers"
	"github.com/millrace/millrace/cluster/queues"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/cluster/stats"
	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/lifetime"
	"github.com/millrace/millrace/proto/internalv1"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/server/console"
	"github.com/millrace/millrace/server/pgsession"
	"github.com/millrace/millrace/service/auth"
	"github.com/millrace/millrace/service/health"
	"github.com/millrace/millrace/service/monitor"
	"github.com/millrace/millrace/session"
	"github.com/millrace/millrace/sql/syntax"
)

// Ticks reports the newest tick that this node has received, and when it arrived.
type Ticks interface {
	LastTick() (ids.Tick, time.Time)
}

// Backend is the node as the console sees it.
type Backend struct {
	Applied *catalogcache.Applied
	Scope   *lifetime.Scope
	Auth    *auth.Gate
	Coord   Ticks
	Cluster console.Cluster // checks only the privilege for Describe
	Monitor *monitor.Monitor
	Stats   *stats.Collector
	SQL     *session.Server
	Records *logreader.Reader
	Readers *reading.Readers
	Memory  *reading.Memory
	Avro    logreader.AvroSchemas
	Queues  *queues.Service

	inputs directInputs
}

// Known implements console.Backend.
func (b *Backend) Known(name string) bool { return b.Applied.Snapshot().Known(name) }

// CatalogIndex implements console.Backend.
func (b *Backend) CatalogIndex() uint64 {
	if c := b.Applied.Snapshot(); c != nil {
		return c.State.Index
	}
	return 0
}

// Begin implements console.Backend.
func (b *Backend) Begin(ctx context.Context) (console.Session, error) {
	who, err := b.Auth.Who(ctx)
	if err != nil {
		return nil, err
	}
	return pgsession.Console(b.SQL, &b.Scope.Active, who)
}

// Sees implements console.Door.
func (b *Backend) Sees(ctx context.Context, object string) bool {
	who, err := b.Auth.Who(ctx)
	if err != nil {
		return false
	}
	if object == "" {
		return b.Applied.Policy().Monitor(who, "") == nil
	}
	return b.Applied.Policy().Sees(who, access.Object{Class: access.Relation, Name: object})
}

// Describe implements console.Cluster.
func (b *Backend) Describe(ctx context.Context, req *millracev1.DescribeRequest) (*millracev1.DescribeResponse, error) {
	return b.Cluster.Describe(ctx, req)
}

// Drain implements console.Cluster.
func (b *Backend) Drain(ctx context.Context, req *millracev1.DrainRequest) (*millracev1.DrainResponse, error) {
	if err := b.Auth.RequireSuperuser(ctx, "DRAIN NODE", req.Node); err != nil {
		return nil, err
	}
	return b.Cluster.Drain(ctx, req)
}

// Remove implements console.Cluster.
func (b *Backend) Remove(ctx context.Context, req *millracev1.RemoveRequest) (*millracev1.RemoveResponse, error) {
	if err := b.Auth.RequireSuperuser(ctx, "REMOVE NODE", req.Node); err != nil {
		return nil, err
	}
	return b.Cluster.Remove(ctx, req)
}

// Problems implements console.Watcher.
func (b *Backend) Problems(ctx context.Context) ([]health.Problem, error) {
	if _, err := b.Who(ctx); err != nil {
		return nil, err
	}
	problems, err := b.Monitor.Problems(ctx)
	if !b.Sees(ctx, "") {
		return b.withoutDetails(ctx, problems), err
	}
	for i, p := range problems {
		problems[i] = p.Reveal(func(name string) bool { return b.Auth.Check(ctx, access.Select, b.Auth.Relation(name)) == nil })
	}
	return problems, err
}

// withoutDetails returns what a role without pg_monitor may know of problems: that the cluster is impaired, and which of the relations that it
// sees are affected. The texts of problems name nodes, and may quote values.
func (b *Backend) withoutDetails(ctx context.Context, problems []health.Problem) (out []health.Problem) {
	const advice = "a member of pg_monitor can see the details on this page"
	impaired := false
	for _, p := range problems {
		switch p.Name {
		case health.NoLeader, health.AppendsRefused, health.NodeSilent, health.ReplicasMissing:
			if !impaired {
				out = append(out, health.Problem{Severity: p.Severity, Text: "the cluster is impaired, so statements may fail and results may be out of date", Advice: advice})
			}
			impaired = true
		case health.ViewFailed, health.ViewBehind, health.ConnectorFailed, health.ConnectorAway:
			if p.Object != "" && b.Sees(ctx, p.Object) {
				out = append(out, health.Problem{Severity: p.Severity, Text: fmt.Sprintf("%q is not up to date", p.Object), Advice: advice})
			}
		}
	}
	return out
}

// Figures implements console.Watcher.
func (b *Backend) Figures(ctx context.Context) (*console.Figures, error) {
	c := b.Applied.Snapshot()
	if c == nil {
		return nil, catalogcache.NotReady()
	}
	answers, _ := b.Stats.All(ctx, &internalv1.StatsRequest{Dead: true}, peers.AskTimeout)
	out := &console.Figures{Missing: c.Partitions()}
	logs, views := map[uint64]stats.LogTotals{}, map[uint64]*stats.ViewTotals{}
	for _, st := range answers {
		out.Missing -= len(st.Partitions)
		for _, f := range st.Streams {
			id := c.Whole(f.Stream)
			x := logs[id]
			logs[id] = stats.LogTotals{Records: x.Records + f.Records, Bytes: x.Bytes + f.Bytes, Dead: x.Dead + f.Dead, Unread: x.Unread + f.DeadUnread}
		}
		stats.AddViews(views, st)
	}
	for _, o := range c.ByName {
		if c.Internal(o) || !b.Sees(ctx, o.Name) {
			continue
		}
		switch o.Kind {
		case syntax.ObjectStream, syntax.ObjectTable:
			x := logs[o.Stream.Id]
			out.Streams = append(out.Streams, console.Stream{Def: o.Stream, Name: o.Name, Table: o.Kind == syntax.ObjectTable, Records: x.Records, Bytes: x.Bytes, Dead: x.Dead})
		case syntax.ObjectView:
			v, _ := b.viewOf(ctx, c, o, views[o.ID])
			out.Views = append(out.Views, v)
		case syntax.ObjectAlert:
			v, _ := b.viewOf(ctx, c, o, views[o.ID])
			out.Alerts = append(out.Alerts, v)
		case syntax.ObjectPlainView:
			out.Views = append(out.Views, plainView(o))
		}
	}
	slices.SortFunc(out.Streams, func(a, b console.Stream) int { return cmp.Compare(a.Name, b.Name) })
	slices.SortFunc(out.Views, func(a, b console.View) int { return cmp.Compare(a.Name, b.Name) })
	return out, nil
}

// History implements console.Watcher.
func (b *Backend) History(ctx context.Context, since time.Time) ([]console.Series, error) {
	all, err := b.Monitor.History(ctx, since)
	out := make([]console.Series, len(all))
	for i, s := range all {
		out[i] = console.Series(s)
	}
	return out, err
}
