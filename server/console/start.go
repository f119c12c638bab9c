package console

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/internal/fault"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/service/health"
)

// overviewHandler serves the first page. Its cache has its own lock.
type overviewHandler struct {
	node    string // this node's name
	status  *clusterStatus
	history *metricHistory
	alerts  *firingAlerts
	backend interface {
		visibility
		Problems(context.Context) ([]health.Problem, error)
	}
	charts *roleCache[[]Chart]
}

// overview is the first page: whether all is well, what isn't, and how the last hour was.
type overview struct {
	Waiting string // why this node can't tell yet; empty: it can
	Cluster *millracev1.DescribeResponse
	Things  []thing // that want a look, the worst first
	Figures *Figures
	Rate    *float64       // records a second into all streams; nil: not known
	Lag     *time.Duration // of the live view that is furthest behind; nil: none is live
	Busiest []streamLine   // the first few by Rate
	Slowest []View         // the first few by Lag
	Address string         // of gRPC, for commands, with its flag; empty: the default one
	charts  []Chart
}

// few is how many streams and views the first page names.
const few = 5

// defaultAddress is where commands find a node without being told.
const defaultAddress = "127.0.0.1:7070"

// Charts implements charted.
func (o *overview) Charts() []Chart { return o.charts }

// Nodes returns the number of nodes that have not been removed.
func (o *overview) Nodes() int { return len(members(o.Cluster)) }

// Empty tells whether there is nothing yet to watch.
func (o *overview) Empty() bool { return len(o.Figures.Streams) == 0 && len(o.Figures.Views) == 0 }

// thing is a problem of the cluster, or an alert that fires.
type thing struct {
	Severity string
	Problem  *health.Problem
	Alert    *alertLine // else nil
}

// thingsOf brings problems and alerts into one order: within a severity, problems come first.
func thingsOf(problems []health.Problem, firing []alertLine) []thing {
	var out []thing
	for i := range problems {
		out = append(out, thing{Severity: problems[i].Severity, Problem: &problems[i]})
	}
	for i := range firing {
		out = append(out, thing{Severity: firing[i].Severity, Alert: &firing[i]})
	}
	severities := []string{health.Critical, health.Warning}
	rank := func(t thing) uint { return uint(slices.Index(severities, t.Severity)) } // others come last
	slices.SortStableFunc(out, func(a, b thing) int { return cmp.Compare(rank(a), rank(b)) })
	return out
}

func (h *overviewHandler) loadStart(r *http.Request) (any, error) {
	o := &overview{}
	var rates map[string]*float64
	var problems []health.Problem
	var firing firingState
	g, ctx := errgroup.WithContext(r.Context())
	o.Cluster = &millracev1.DescribeResponse{}
	if h.backend.Sees(r.Context(), "") {
		g.Go(func() (err error) { o.Cluster, err = h.status.describe(ctx); return err })
	}
	g.Go(func() (err error) { problems, err = h.backend.Problems(ctx); return err })
	g.Go(func() (err error) { firing, err = h.alerts.list(ctx); return err })
	g.Go(func() (err error) { o.Figures, err = h.status.figures(ctx); return err })
	g.Go(func() (err error) { rates, err = h.history.rates(ctx); return err })
	g.Go(func() (err error) { o.charts, err = h.hour(ctx); return err })
	if err := g.Wait(); err != nil {
		if fault.Retryable(err) && r.Context().Err() == nil { // for example, the node has just started
			return &overview{Waiting: err.Error(), Cluster: &millracev1.DescribeResponse{}, Figures: &Figures{}}, nil
		}
		return nil, err
	}
	if firing.unknown && len(problems) == 0 { // otherwise those are the cause
		problems = []health.Problem{{Severity: health.Warning, Text: "the state of the alerts is unknown, because the cluster did not answer in time"}}
	}
	o.Things = thingsOf(problems, firing.alerts)
	for _, st := range o.Figures.Streams {
		if v := rates[st.Name]; v != nil {
			sum := orZero(o.Rate) + *v
			o.Rate = &sum
			if *v > 0 {
				o.Busiest = append(o.Busiest, streamLine{st, v})
			}
		}
	}
	slices.SortStableFunc(o.Busiest, func(a, b streamLine) int { return cmp.Compare(*b.Rate, *a.Rate) })
	o.Busiest = o.Busiest[:min(len(o.Busiest), few)]
	for _, v := range o.Figures.Views {
		if v.State == "live" {
			if o.Lag == nil || v.Lag > *o.Lag {
				o.Lag = &v.Lag
			}
		}
	}
	o.Slowest = slices.DeleteFunc(slices.Clone(o.Figures.Views), View.Plain)
	slices.SortStableFunc(o.Slowest, func(a, b View) int { return cmp.Compare(b.Lag, a.Lag) })
	o.Slowest = o.Slowest[:min(len(o.Slowest), few)]
	if i := slices.IndexFunc(o.Cluster.Nodes, func(n *millracev1.Node) bool { return n.Name == h.node && n.State != "removed" }); i >= 0 && o.Cluster.Nodes[i].Grpc != defaultAddress {
		o.Address = " --addr " + o.Cluster.Nodes[i].Grpc
	}
	return o, nil
}

// hour returns the charts of the last hour. They are cached, because a large cluster has thousands of series.
func (h *overviewHandler) hour(ctx context.Context) ([]Chart, error) {
	return h.charts.get(ctx, h.drawHour)
}

func (h *overviewHandler) drawHour(ctx context.Context) ([]Chart, error) {
	all, err := h.history.lastHour(ctx)
	if err != nil {
		return nil, err
	}
	times := timesOf(all)
	line := func(name string, join func(a, b float64) float64) [][]*float64 {
		return [][]*float64{total(all, times, func(x *Series) bool { return x.Name == name }, join)}
	}
	return []Chart{
		{ID: "records", Title: "Records appended", Unit: "rate", Names: []string{"records"}, At: times, Lines: line(figureRecords, sum)},
		{ID: "lag", Title: "Maximum view lag", Unit: "seconds", Names: []string{"lag"}, At: times, Lines: line(figureLag, largest)},
		{ID: "errors", Title: "Errors", Unit: "rate", Names: []string{"errors"}, At: times, Lines: line(figureErrors, sum)},
	}, nil
}
