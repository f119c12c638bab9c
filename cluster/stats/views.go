package stats

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/peers"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/plan"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// ViewTotals is a view's statistics, summed over its partitions.
type ViewTotals struct {
	State, LastError              string
	Paused                        bool // see internalv1.ViewStats
	Progress                      float64
	Covered                       uint32
	Tick                          uint64
	Rows, Errors, Late, StateSize uint64
	Stages                        []*internalv1.StageStats // by number
	Indexes                       map[uint64]*internalv1.IndexStats
	DurableTick                   uint64           // see internalv1.ViewStats
	Watermarks                    map[uint64]int64 // see progress.Group.Watermarks; only in the details of one view
	ExpiredTime                   *int64           // see internalv1.ViewStats
}

func (v *ViewTotals) add(s *internalv1.ViewStats) {
	switch {
	case s.Partitions == 0: // the node only reads inputs for the view
	case v.Covered == 0:
		v.Tick, v.DurableTick, v.Watermarks = s.Tick, s.DurableTick, s.Watermarks
	default:
		v.Tick, v.DurableTick = min(v.Tick, s.Tick), min(v.DurableTick, s.DurableTick)
	}
	// The view has the worst state that any node reports, with that node's error.
	rank := map[string]int{"": 0, "live": 1, "backfilling": 2, "held": 3, "paused": 4, "failed": 5}
	worse := rank[s.State] > rank[v.State]
	if worse {
		v.State, v.Paused = s.State, s.Paused
	}
	if s.ExpiredTime != nil && (v.ExpiredTime == nil || *s.ExpiredTime > *v.ExpiredTime) {
		v.ExpiredTime = s.ExpiredTime
	}
	v.Progress += s.Progress * float64(s.Partitions)
	v.Covered += s.Partitions
	v.Rows += s.Rows
	v.Errors += s.Errors
	v.Late += s.Late
	v.StateSize += s.StateBytes
	if s.LastError != "" && (worse || !v.Stalled()) {
		v.LastError = s.LastError
	}
	for i, g := range s.Stages {
		if i == len(v.Stages) {
			v.Stages = append(v.Stages, &internalv1.StageStats{Stage: g.Stage, Tick: g.Tick, Slowest: g.Slowest, Source: g.Source, Absent: g.Absent})
		}
		addStage(v.Stages[i], g)
	}
	for _, x := range s.Indexes {
		if v.Indexes == nil {
			v.Indexes = map[uint64]*internalv1.IndexStats{}
		}
		sum := v.Indexes[x.Index]
		if sum == nil {
			sum = &internalv1.IndexStats{Index: x.Index}
			v.Indexes[x.Index] = sum
		}
		sum.Built += x.Built
		sum.Bytes += x.Bytes
	}
}

// Stalled reports whether the view is held or paused, or has failed. LastError then gives the cause.
func (v *ViewTotals) Stalled() bool {
	return v.State == "held" || v.State == "paused" || v.State == "failed"
}

func addStage(sum, g *internalv1.StageStats) {
	if !g.Absent && (sum.Absent || g.Tick < sum.Tick) {
		sum.Tick, sum.Slowest, sum.Absent = g.Tick, g.Slowest, false
	}
	sum.RowsIn += g.RowsIn
	sum.RowsOut += g.RowsOut
	sum.StateBytes += g.StateBytes
	sum.KeptBytes += g.KeptBytes
	sum.QueuedBytes += g.QueuedBytes
	sum.Backlog += g.Backlog
	sum.Blocked = sum.Blocked || g.Blocked
	sum.BusyUs += g.BusyUs
	sum.Busy += g.Busy
	sum.Waiting += g.Waiting
	if g.Busiest > sum.Busiest {
		sum.Busiest, sum.BusiestPartition = g.Busiest, g.BusiestPartition
	}
	sum.Parts = append(sum.Parts, g.Parts...)
	sum.OpRows = reading.AddUp(sum.OpRows, g.OpRows)
	sum.OpNs = reading.AddUp(sum.OpNs, g.OpNs)
	sum.OpBytes = reading.AddUp(sum.OpBytes, g.OpBytes)
}

// AddViews adds a node's view statistics to totals, by view ID.
func AddViews(totals map[uint64]*ViewTotals, st *internalv1.StatsResponse) {
	for _, v := range st.Views {
		// A node can lack partitions of a narrow view, and still read its inputs or fail to.
		reads := slices.ContainsFunc(v.Stages, func(g *internalv1.StageStats) bool { return g.RowsIn > 0 })
		if v.Partitions == 0 && (len(st.Partitions) == 0 || !reads && v.State != "failed" && v.State != "paused") {
			continue
		}
		if totals[v.View] == nil {
			totals[v.View] = &ViewTotals{}
		}
		totals[v.View].add(v)
	}
}

// ViewTotals collects the statistics of all views from all nodes. If view is not 0, it collects only that view's, in more detail.
func (co *Collector) ViewTotals(ctx context.Context, view uint64) map[uint64]*ViewTotals {
	totals := map[uint64]*ViewTotals{}
	stats, _ := co.All(ctx, &internalv1.StatsRequest{View: view, Only: view}, peers.AskTimeout)
	for _, st := range stats {
		AddViews(totals, st)
	}
	return totals
}

// TotalsOf is ViewTotals for some views, without the details.
func (co *Collector) TotalsOf(ctx context.Context, views []uint64) map[uint64]*ViewTotals {
	totals := map[uint64]*ViewTotals{}
	for _, view := range views {
		stats, _ := co.All(ctx, &internalv1.StatsRequest{Only: view}, peers.AskTimeout)
		for _, st := range stats {
			AddViews(totals, st)
		}
	}
	return totals
}

// ViewStatus is the state of a view, as SHOW VIEWS and EXPLAIN ANALYZE report it.
type ViewStatus struct {
	*ViewTotals
	Lag      any // milliseconds; nil while a partition has not started
	WaitsFor any // the cause of the lag; nil if the view keeps up
	Missing  int // partitions that no node has reported
	Culprit  int // the stage that causes the lag; -1 if none is known
}

// Lagging is the lag above which SHOW VIEWS fills waits_for, in ticks.
const Lagging = 1_000_000

// ViewStatus derives a view's state from its statistics.
func (co *Collector) ViewStatus(c *catalogcache.Snapshot, d *internalv1.ViewDef, v *ViewTotals) ViewStatus {
	if v == nil {
		v = &ViewTotals{}
	}
	out := ViewStatus{ViewTotals: v, Culprit: -1}
	width := c.ViewWidth(d.Id)
	if missing := width - int(v.Covered); missing > 0 && !v.Stalled() {
		v.State = "backfilling" // some of its partitions are moving
		out.Missing = missing
		out.WaitsFor = fmt.Sprintf("%d of %d partitions, which are currently unavailable", missing, width)
	}
	switch incomplete := c.Incomplete[d.Id]; {
	case v.Paused:
		v.State = "paused"
	case v.State == "live" && incomplete != nil:
		v.State, v.LastError = "incomplete", cmp.Or(v.LastError, fmt.Sprintf("view %q has set keys aside", incomplete.Name))
	}
	if v.Covered > 0 {
		v.Progress /= float64(width)
	}
	last, _ := co.Coord.LastTick()
	if v.Tick > 0 {
		out.Lag = co.Applied.Clock.Lag(ids.Tick(v.Tick)).Milliseconds()
	}
	if out.WaitsFor == nil && !v.Stalled() && (v.State == "backfilling" || int64(last)-int64(v.Tick) > Lagging) {
		if o := c.Objects[ids.StreamID(d.Id)]; o != nil && o.Plan != nil {
			if b := v.bottleneck(o.Plan, uint64(last)); b.stage >= 0 {
				out.WaitsFor, out.Culprit = b.String(), b.stage
			}
		}
	}
	return out
}

// scansOf names the objects that a stage scans, if any.
func scansOf(s *plan.Stage) string {
	out := ""
	for i := range s.Ops {
		if sc := s.Ops[i].Scan; sc != nil {
			if out != "" {
				out += " and "
			}
			out += string(sc.Kind) + " " + sc.Name
		}
	}
	return out
}

// SizeText formats a number of bytes like PostgreSQL's pg_size_pretty.
func SizeText(n uint64) string {
	units := []string{"bytes", "kB", "MB", "GB", "TB"}
	i := 0
	for ; n >= 10*1024 && i < len(units)-1; i++ {
		n = (n + 512) / 1024
	}
	return fmt.Sprintf("%d %s", n, units[i])
}
