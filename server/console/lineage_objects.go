package console

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/server/console/lineage"
	"github.com/millrace/millrace/sql/syntax"
)

// flow is the graph of all objects that one role may see, with their current metrics. It is shared between requests, and never changed.
type flow struct {
	objects []flowObject
	inputs  lineage.Graph
	readers lineage.Graph
	byID    map[string]int
	missing int // partitions that did not respond
}

// flowObject is a relation, a queue, or the source that feeds a stream or table.
type flowObject struct {
	ID    string // "source:" or "object:", and the name; a source has the name of its stream
	Name  string
	Kind  string // source, stream, table, view, alert, queue or sink
	Label string // the kind, with any detail
	Path  string // of its own page
	Query string // the address of a query of its rows; empty if it has none
	Live  flowMetrics
}

// flowMetrics is the part of an object that changes while the page is open.
type flowMetrics struct {
	Mark  string `json:"mark"`  // ok, waiting, warning or critical
	State string `json:"state"` // empty if the object works normally
	Text  string `json:"text"`  // the rate and the lag
}

func objectID(name string) string { return "object:" + name }

func (f *flow) add(o flowObject) int {
	f.byID[o.ID] = len(f.objects)
	f.objects, f.inputs = append(f.objects, o), append(f.inputs, nil)
	return len(f.objects) - 1
}

// addSource adds the source of a stream or table.
func (f *flow) addSource(of int, connector, path string, live flowMetrics) {
	name := f.objects[of].Name
	source := f.add(flowObject{ID: "source:" + name, Name: name, Kind: "source", Label: connector + " source", Path: path, Live: live})
	f.inputs[of] = append(f.inputs[of], source)
}

// readFlow combines the catalog with the metrics of streams, views, connectors and queues.
func (h *lineageHandler) readFlow(ctx context.Context) (*flow, error) {
	objects, err := h.backend.Objects(ctx)
	if err != nil {
		return nil, err
	}
	f := &flow{byID: map[string]int{}}
	for _, r := range objects.Relations {
		if r.Kind == syntax.ObjectAlert && r.Name == clusterAlert { // it reads no user's data
			continue
		}
		o := flowObject{ID: objectID(r.Name), Name: r.Name, Kind: strings.TrimPrefix(string(r.Kind), "materialized "), Label: string(r.Kind), Path: r.path()}
		o.Live.Mark = "waiting"
		if r.Kind != syntax.ObjectSink {
			o.Query = (&worksheet{Text: r.query()}).Link("")
		}
		f.add(o)
	}
	for _, r := range objects.Relations {
		reader, shown := f.byID[objectID(r.Name)]
		for _, name := range r.Inputs {
			if input, ok := f.byID[objectID(name)]; ok && shown {
				f.inputs[reader] = append(f.inputs[reader], input)
			}
		}
	}
	var queues *listing
	var g errgroup.Group // the waits for an unreachable node overlap
	g.Go(func() (err error) { queues, err = h.sql.collect(ctx, "SHOW QUEUES"); return err })
	if err = h.addRelationMetrics(ctx, f); err == nil {
		err = h.addConnectors(ctx, f)
	}
	if err := cmp.Or(err, g.Wait()); err != nil {
		return nil, err
	}
	f.addQueues(queues.Rows)
	f.readers = f.inputs.Reversed()
	return f, nil
}

func (h *lineageHandler) addRelationMetrics(ctx context.Context, f *flow) error {
	figures, err := h.backend.Figures(ctx) // not the cached ones, because a rate needs the time of its reading
	if err != nil {
		return err
	}
	rates, err := h.history.rates(ctx)
	if err != nil {
		return err
	}
	firing, err := h.alerts.list(ctx)
	if err != nil {
		return err
	}
	f.missing = figures.Missing
	now := time.Now()
	rateOf := func(name string, count uint64) *float64 {
		if figures.Missing > 0 { // the count is partial, and would jump when the partitions return
			return nil
		}
		return h.meters.rate(objectID(name), count, now)
	}
	for _, st := range figures.Streams {
		n, ok := f.byID[objectID(st.Name)]
		if !ok {
			continue
		}
		// The history counts appended records exactly, but only for the busiest streams. For the others, the log's growth stands in.
		rate := cmp.Or(rates[st.Name], rateOf(st.Name, st.Records))
		f.objects[n].Live = flowMetrics{Mark: "ok", Text: metricsText(rate, "")}
		if st.Dead > 0 {
			f.objects[n].Live.Mark, f.objects[n].Live.State = "warning", number(st.Dead)+" invalid"
		}
		if generator := st.Def.GetSource().GetGenerator(); generator != "" {
			f.addSource(n, generator, f.objects[n].Path, flowMetrics{Mark: "ok", Text: metricsText(rate, "")})
		}
	}
	for _, v := range slices.Concat(figures.Views, figures.Alerts) {
		n, ok := f.byID[objectID(v.Name)]
		switch {
		case !ok:
		case v.Plain():
			f.objects[n].Live = flowMetrics{Mark: "ok", Text: "computed on read"}
		default:
			live := flowMetrics{Mark: v.Mark(), State: v.State, Text: metricsText(rateOf(v.Name, v.Emitted), v.Behind())}
			if live.Mark == "ok" {
				live.State = ""
			} else if v.State == "live" {
				live.State = "lagging"
			}
			f.objects[n].Live = live
		}
	}
	for _, a := range firing.alerts {
		if n, ok := f.byID[objectID(a.Name)]; ok && f.objects[n].Live.Mark != "critical" {
			f.objects[n].Live.Mark, f.objects[n].Live.State = "warning", "firing"
			if a.Severity == "critical" {
				f.objects[n].Live.Mark = "critical"
			}
		}
	}
	return nil
}

// addConnectors adds the sources, and the metrics of the sinks.
func (h *lineageHandler) addConnectors(ctx context.Context, f *flow) error {
	for _, kind := range []string{"source", "sink"} {
		got, err := h.sql.query(ctx, "SHOW "+kind+"S", len(f.objects))
		if err != nil {
			return err
		}
		now := time.Now()
		for i := range got.Rows {
			n, ok := f.byID[objectID(got.at(i, "name"))]
			if !ok {
				continue
			}
			state := got.at(i, "state")
			count, _ := strconv.ParseUint(got.at(i, "rows"), 10, 64) // never NULL
			lag := ""
			if seconds, err := strconv.ParseFloat(got.at(i, "behind_seconds"), 64); err == nil {
				lag = span(time.Duration(seconds * float64(time.Second)))
			}
			live := flowMetrics{Mark: connectorMark(state), Text: metricsText(h.meters.rate(kind+":"+f.objects[n].Name, count, now), lag)}
			if state != "running" {
				live.State = state
			}
			if kind == "source" {
				f.addSource(n, got.at(i, "connector"), "/connectors", live)
			} else {
				f.objects[n].Label, f.objects[n].Live = got.at(i, "connector")+" sink", live
			}
		}
	}
	return nil
}

// addQueues adds each queue between its source and its dead-letter stream. Like consumer groups, share groups are not drawn.
func (f *flow) addQueues(queues []entry) {
	for _, q := range queues {
		if q["kind"] != "queue" {
			continue
		}
		live := flowMetrics{Mark: "ok"}
		if q.Has("backlog") { // NULL while a partition is unavailable
			live.Text = "backlog " + q.Count("backlog")
		}
		if q.Is("paused") {
			live.Text = strings.TrimSuffix("paused, "+live.Text, ", ")
		}
		if q.Has("error") {
			live.Mark, live.State = "warning", "impaired"
		}
		n := f.add(flowObject{ID: objectID(q["name"]), Name: q["name"], Kind: "queue", Label: "queue", Path: queuePath(q["name"]), Live: live})
		if source, ok := f.byID[objectID(q["source"])]; ok {
			f.inputs[n] = append(f.inputs[n], source)
		}
		if letters, ok := f.byID[objectID(q["dead_letters"])]; ok {
			f.inputs[letters], f.objects[letters].Label = append(f.inputs[letters], n), "dead-letter stream"
		}
	}
}

// metricsText leaves out a rate or lag that is not known.
func metricsText(rate *float64, lag string) string {
	var parts []string
	if rate != nil {
		parts = append(parts, whole(*rate)+"/s")
	}
	if lag != "" && lag != "-" {
		parts = append(parts, "lag "+lag)
	}
	return strings.Join(parts, " · ")
}

// meterWindow is the period over which a rate is averaged.
const meterWindow = 10 * time.Second

// meters derives rates from counters that are read at irregular times. It holds at most one reading per second of the last meterWindow,
// for each object of the catalog.
type meters struct {
	mu       sync.Mutex
	readings map[string][]meterReading // the oldest first
	pruned   time.Time
}

type meterReading struct {
	at    time.Time
	count uint64
}

// rate records a counter's value and returns its increase per second, or nil if there is no earlier reading to compare it with.
func (m *meters) rate(id string, count uint64, now time.Time) *float64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	if now.Sub(m.pruned) > meterWindow {
		current := map[string][]meterReading{}
		for id, readings := range m.readings {
			if now.Sub(readings[len(readings)-1].at) <= meterWindow {
				current[id] = readings
			}
		}
		m.readings, m.pruned = current, now
	}
	readings := m.readings[id]
	// A reading is useless when it is old, or when the counter has restarted since.
	for len(readings) > 0 && (now.Sub(readings[0].at) > meterWindow || count < readings[len(readings)-1].count) {
		readings = readings[1:]
	}
	if len(readings) == 0 || now.Sub(readings[len(readings)-1].at) >= time.Second {
		readings = append(readings, meterReading{now, count})
	}
	m.readings[id] = readings
	elapsed := now.Sub(readings[0].at)
	if elapsed < time.Second {
		return nil
	}
	rate := float64(count-readings[0].count) / elapsed.Seconds()
	return &rate
}
