package console

import (
	"cmp"
	"net/http"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/internal/fault"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/service/health"
)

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

func (s *Server) loadStart(r *http.Request) (any, error) {
	o := &overview{}
	var rates map[string]*float64
	var problems []health.Problem
	var firing []alertLine
	g, ctx := errgroup.WithContext(r.Context())
	o.Cluster = &millracev1.DescribeResponse{}
	if s.backend.Sees(r.Context(), "") {
		g.Go(func() (err error) { o.Cluster, err = s.cluster(ctx); return err })
		g.Go(func() (err error) { problems, err = s.backend.Problems(ctx); return err })
	}
	g.Go(func() (err error) { firing, err = s.firing(ctx); return err })
	g.Go(func() (err error) { o.Figures, err = s.figures(ctx); return err })
	g.Go(func() (err error) { rates, err = s.rates(ctx); return err })
	g.Go(func() (err error) { o.charts, err = s.hour(ctx); return err })
	if err := g.Wait(); err != nil {
		if fault.Retryable(err) && r.Context().Err() == nil { // as a node that has just started
			return &overview{Waiting: err.Error(), Cluster: &millracev1.DescribeResponse{}, Figures: &Figures{}}, nil
		}
		return nil, err
	}
	o.Things = thingsOf(problems, firing)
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
	if i := slices.IndexFunc(o.Cluster.Nodes, func(n *millracev1.Node) bool { return n.Name == s.cfg.Node && n.State != "removed" }); i >= 0 && o.Cluster.Nodes[i].Grpc != defaultAddress {
		o.Address = " --addr " + o.Cluster.Nodes[i].Grpc
	}
	return o, nil
}
