package console

import (
	"cmp"
	"context"
	"fmt"
	"html/template"
	"math"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster/stats"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/server/console/graph"
	"github.com/millrace/millrace/sql/explain"
)

const (
	// watchedViews bounds the views of which rates and the newest rows are remembered: those that were looked at last.
	watchedViews = 64
	// ratesOver is over how many looks at a view its rates are taken, about a second each.
	ratesOver = 5
)

// viewPage is the page of one view.
type viewPage struct {
	*ViewDetail
	Graph   template.HTML
	Table   []stageLine
	Changes *float64      // rows a second that come out; nil: not known yet
	Heads   record.Schema // of Rows: another view may just have taken the place of the one that Columns are of
	Rows    []rowChange   // the newest first
	Unread  string        // why Rows can't be read
	Some    bool          // Rows are arbitrary rows, because no change is known
	Trouble []trouble
	charts  []Chart
}

// Charts implements charted.
func (p *viewPage) Charts() []Chart { return p.charts }

// stageLine is a stage in the table beside the graph.
type stageLine struct {
	Number     int
	Title      string
	Ops        []operatorLine
	Skew       string // between all rows that the partitions have received; empty if there is nothing to compare
	Facts      []graph.Fact
	Holds      bool
	Partitions []partitionLine
}

type partitionLine struct {
	Partition uint32
	Received  uint64
	Rate      string
	Busy      string
	Queued    uint64
	State     uint64
}

// trouble is what went wrong with rows, with an example.
type trouble struct {
	Stage     int
	Partition uint32
	Errors    uint64
	Example   string
}

// watched holds the state of the views whose pages were opened last.
type watched struct {
	scope cacheScope

	mu    sync.Mutex
	views map[string]*watchedView // guarded by mu
}

// watchedView is the state of one view's page. The lock of its cache also guards the fields after used.
type watchedView struct {
	cache   *roleCache[*viewPage]
	used    time.Time   // guarded by watched.mu
	samples []sample    // the newest last
	after   ids.Tick    // the changes up to this tick have been read
	newest  []rowChange // the newest last
	heads   record.Schema
}

// sample is what stages had done at a moment.
type sample struct {
	at     time.Time
	stages []*internalv1.StageStats
}

func (w *watched) view(name string) *watchedView {
	w.mu.Lock()
	defer w.mu.Unlock()
	v := w.views[name]
	if v == nil {
		if len(w.views) >= watchedViews {
			oldest := ""
			for n, o := range w.views {
				if oldest == "" || o.used.Before(w.views[oldest].used) {
					oldest = n
				}
			}
			delete(w.views, oldest)
		}
		if w.views == nil {
			w.views = map[string]*watchedView{}
		}
		v = &watchedView{cache: newRoleCache[*viewPage](w.scope)}
		w.views[name] = v
	}
	v.used = time.Now()
	return v
}

func (h *viewHandler) loadView(r *http.Request) (any, error) {
	name := r.PathValue("name")
	v := h.watched.view(name)
	return v.cache.get(r.Context(), func(ctx context.Context) (*viewPage, error) {
		d, err := h.backend.View(ctx, name)
		if err != nil {
			return nil, err
		}
		p := &viewPage{ViewDetail: d}
		if d.Plain() {
			return p, nil
		}
		now := sample{time.Now(), d.Stages}
		p.draw(v.since(now), now)
		if err := h.newest(ctx, v, p); err != nil {
			p.Unread = err.Error() // for example, the view has failed; the rest of the page is still useful
		}
		p.charts, err = h.viewCharts(ctx, name)
		return p, err
	})
}

// since adds a sample and returns the one that rates are taken from; its time is zero while there is none.
func (v *watchedView) since(now sample) sample {
	if n := len(v.samples); n > 0 && (now.at.Sub(v.samples[n-1].at) > 10*time.Second || fewer(now, v.samples[n-1])) {
		v.samples = nil // nobody has looked for a while, or it was computed anew
	}
	v.samples = append(v.samples, now)
	if len(v.samples) > ratesOver+1 {
		v.samples = slices.Delete(v.samples, 0, 1)
	}
	if len(v.samples) == 1 {
		return sample{}
	}
	return v.samples[0]
}

func fewer(now, before sample) bool {
	if len(now.stages) != len(before.stages) {
		return true
	}
	return slices.ContainsFunc(now.stages, func(g *internalv1.StageStats) bool { return g.RowsIn < before.stages[g.Stage].RowsIn })
}

// draw makes the graph and the table of stages from two samples.
func (p *viewPage) draw(before, now sample) {
	note := "view"
	if p.Alert {
		note = "alert"
	}
	g := graph.Of(p.Plan, graph.View{Name: p.Name, Note: note, Readers: p.Readers})
	texts, cpu := explain.Operators(p.Plan), cpuTime(now.stages)
	rate := func(stage int, of func(*internalv1.StageStats) uint64) *float64 {
		if before.at.IsZero() || stage >= len(now.stages) || stage >= len(before.stages) {
			return nil
		}
		v := (float64(of(now.stages[stage])) - float64(of(before.stages[stage]))) / now.at.Sub(before.at).Seconds()
		v = max(0, v)
		return &v
	}
	stageAt := make([]int, len(p.Plan.Stages)) // boxes
	for i := range g.Boxes {
		b := &g.Boxes[i]
		if b.Kind != graph.Stage {
			continue
		}
		stageAt[b.Stage] = i
		in := rate(b.Stage, func(g *internalv1.StageStats) uint64 { return g.RowsIn })
		out := rate(b.Stage, func(g *internalv1.StageStats) uint64 { return g.RowsOut })
		b.Link, b.Holds = fmt.Sprintf("#stage-%d", b.Stage), b.Stage == p.Holds
		for j := range b.Lines {
			if op := b.Lines[j].Op; op >= 0 {
				if v := rate(b.Stage, func(g *internalv1.StageStats) uint64 { return opRows(g, op) }); v != nil {
					b.Lines[j].Figure = amount(*v) + "/s"
				}
			}
		}
		st := &internalv1.StageStats{}
		if b.Stage < len(now.stages) {
			st = now.stages[b.Stage]
		}
		lines, spread := spreadOf(st, before, now)
		b.Busy = min(1, st.Busiest)
		behind := graph.Fact{Name: "Lag", Value: behindText(st.Tick, p.ViewDetail.Newest)}
		if st.Source { // its tick is that of the last records that it read
			behind = graph.Fact{Name: "Backlog", Value: number(st.Backlog)}
		}
		b.Facts = []graph.Fact{
			{Name: "In", Value: rateText(in)}, {Name: "Out", Value: rateText(out)}, behind, {Name: "State", Value: bytesText(st.StateBytes + st.KeptBytes)},
			{Name: "Busy", Value: percent(b.Busy)}, {Name: "Skew", Value: spread},
		}
		p.Table = append(p.Table, stageLine{
			Number: b.Stage, Title: b.Title, Ops: operatorLines(texts[b.Stage], st, cpu), Skew: stats.SkewText(st), Facts: b.Facts, Holds: b.Holds, Partitions: lines,
		})
		for _, part := range st.Parts {
			if part.Errors > 0 {
				p.Trouble = append(p.Trouble, trouble{b.Stage, part.Partition, part.Errors, part.LastError})
			}
		}
	}
	for i := range g.Edges { // from a stage, what it sends; from elsewhere, what is read
		e := &g.Edges[i]
		if from := g.Boxes[e.From]; from.Kind == graph.Stage && e.From == stageAt[from.Stage] {
			e.Label = from.Facts[1].Value
		} else if to := g.Boxes[e.To]; to.Kind == graph.Stage && e.To == stageAt[to.Stage] && inputsOf(g, e.To) == 1 {
			e.Label = to.Facts[0].Value
		}
	}
	p.Changes = rate(len(p.Plan.Stages)-1, func(g *internalv1.StageStats) uint64 { return g.RowsOut })
	slices.SortStableFunc(p.Trouble, func(a, b trouble) int { return cmp.Compare(b.Errors, a.Errors) })
	p.Trouble = p.Trouble[:min(len(p.Trouble), 10)]
	p.Graph = graph.Draw(g, "Dataflow of "+p.Name)
}

func inputsOf(g *graph.Graph, box int) (n int) {
	for _, e := range g.Edges {
		if e.To == box {
			n++
		}
	}
	return n
}

func opRows(g *internalv1.StageStats, op int) uint64 {
	if op >= len(g.OpRows) {
		return 0
	}
	return g.OpRows[op]
}

// behindText is how far a stage is behind the cluster's newest tick.
func behindText(stage uint64, newest ids.Tick) string {
	if stage == 0 {
		return "-"
	}
	return span(time.Duration(int64(newest)-min(int64(newest), int64(stage))) * time.Microsecond)
}

const (
	// skewed is how many times the median's rows a partition gets before that is told.
	skewed = 2.5
	// skewedRows is of how many rows a second on.
	skewedRows = 10.0
	// shownPartitions is how many partitions of a stage are listed, the busiest ones.
	shownPartitions = 5
)

// spreadOf compares a stage's busiest partitions with the median: by the rows that came of late.
func spreadOf(st *internalv1.StageStats, before, now sample) ([]partitionLine, string) {
	old := map[uint32]uint64{}
	if int(st.Stage) < len(before.stages) {
		for _, p := range before.stages[st.Stage].Parts {
			old[p.Partition] = p.RowsIn
		}
	}
	parts := slices.Clone(st.Parts)
	rate := func(p *internalv1.StagePartition) float64 {
		if before.at.IsZero() {
			return 0
		}
		return max(0, float64(p.RowsIn)-float64(old[p.Partition])) / now.at.Sub(before.at).Seconds()
	}
	// The busy time is rounded as on the page, so that the partitions of an idle stage are ordered by all the rows that they have received.
	load := func(p *internalv1.StagePartition) float64 { return rate(p) + 1e-6*math.Round(100*(p.Busy+p.Waiting)) }
	slices.SortFunc(parts, func(a, b *internalv1.StagePartition) int {
		return cmp.Or(cmp.Compare(load(b), load(a)), cmp.Compare(b.RowsIn, a.RowsIn), cmp.Compare(a.Partition, b.Partition))
	})
	var lines []partitionLine
	for _, p := range parts[:min(len(parts), shownPartitions)] {
		v := rate(p)
		lines = append(lines, partitionLine{p.Partition, p.RowsIn, rateText(&v), percent(min(1, p.Busy+p.Waiting)), p.QueuedBytes, p.StateBytes})
	}
	if len(parts) < 2 {
		return lines, "-"
	}
	top, median := rate(parts[0]), rate(parts[len(parts)/2])
	switch {
	case top < skewedRows: // too few rows arrive to compare the partitions
		return lines, "-"
	case median*100 < top && rate(parts[1])*100 < top:
		return lines, fmt.Sprintf("partition %d only", parts[0].Partition)
	case median == 0:
		return lines, fmt.Sprintf("partition %d", parts[0].Partition)
	case top >= skewed*median:
		return lines, fmt.Sprintf("partition %d (%.0f×)", parts[0].Partition, top/median)
	}
	return lines, "none"
}

// viewCharts returns the charts of one view.
func (h *viewHandler) viewCharts(ctx context.Context, name string) ([]Chart, error) {
	all, err := h.history.lastHour(ctx)
	if err != nil {
		return nil, err
	}
	times := timesOf(all)
	lag := total(all, times, func(x *Series) bool { return x.Name == figureLag && x.Object == name }, largest)
	return []Chart{{ID: "lag", Title: "Lag", Unit: "seconds", Names: []string{"lag"}, At: times, Lines: [][]*float64{lag}}}, nil
}

// percent writes a share.
func percent(share float64) string { return fmt.Sprintf("%.0f %%", 100*share) }

// Keyed tells whether a column is one of the view's key.
func (p *viewPage) Keyed(column int) bool { return slices.Contains(p.Key, column) }

// Query is what the worksheet begins with.
func (p *viewPage) Query() string { return (&Relation{Name: p.Name, Schema: p.Schema}).query() }
