package monitor

import (
	"maps"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/lifetime"
	"github.com/millrace/millrace/internal/monitoring"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Metrics is a node's Prometheus registry. It holds the metrics that are updated as events happen, and the functions that report the others at
// each scrape. monitoring.Metrics lists them all.
type Metrics struct {
	registry   *prometheus.Registry
	collector  *collector
	calls      *prometheus.HistogramVec
	statements *prometheus.HistogramVec
	latency    *prometheus.HistogramVec // of views
	kafka      *prometheus.HistogramVec // of Kafka requests
	appendTook prometheus.Observer
	syncTook   prometheus.Observer

	notifications *prometheus.CounterVec

	Refusals         fault.Counts // appends that were rejected before they reached a partition
	executed, failed atomic.Uint64
	lastSeries       atomic.Pointer[statementSeries] // spares a run of similar statements the lookup by labels

	streams, views *labels
	detailed       *labels // the views that have a histogram of their own

	mu     sync.Mutex
	counts map[string]*tally // by metric, for counters that are labeled with a stream or view

	labelled   *internalv1.ClusterState // see labelsDue
	labelledAt time.Time

	receivers map[string]bool // that have series in notifications
}

// NewMetrics returns the metrics of a node. A panic during a scrape is reported to scope.
func NewMetrics(scope *lifetime.Scope) *Metrics {
	m := &Metrics{
		registry: prometheus.NewRegistry(), streams: newLabels(maxLabels), views: newLabels(maxLabels), detailed: newLabels(maxDetailed),
		counts: map[string]*tally{}, receivers: map[string]bool{}, collector: newCollector(scope),
	}
	histogram := func(name string) *prometheus.HistogramVec {
		d := monitoring.Find(name)
		h := prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: monitoring.Prefix + d.Name, Help: d.Help, Buckets: d.Buckets}, d.Labels)
		m.registry.MustRegister(h)
		return h
	}
	m.calls, m.statements, m.latency = histogram("grpc_call_seconds"), histogram("statement_duration_seconds"), histogram("view_latency_seconds")
	m.kafka = histogram("kafka_request_seconds")
	m.appendTook = histogram("append_duration_seconds").WithLabelValues()
	m.syncTook = histogram("log_fsync_duration_seconds").WithLabelValues()
	desc := monitoring.Find(notificationsMetric)
	m.notifications = prometheus.NewCounterVec(prometheus.CounterOpts{Name: monitoring.Prefix + desc.Name, Help: desc.Help}, desc.Labels)
	m.registry.MustRegister(m.notifications, m.collector, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return m
}

// Appended records an acknowledged append that arrived at received. A zero time means a forwarded append, which the other node records.
func (m *Metrics) Appended(received time.Time) {
	if !received.IsZero() {
		m.appendTook.Observe(time.Since(received).Seconds())
	}
}

// Handler serves the metrics in Prometheus's formats.
func (m *Metrics) Handler() http.Handler {
	// One invalid metric must not hide the others.
	return promhttp.HandlerFor(m.registry, promhttp.HandlerOpts{Registry: m.registry, ErrorHandling: promhttp.ContinueOnError})
}

// Add adds functions that report metrics at each scrape. It must not be called once Handler is being served.
func (m *Metrics) Add(reports ...func(*Scrape)) {
	m.collector.reports = append(m.collector.reports, reports...)
}

// Called records a gRPC call that has ended.
func (m *Metrics) Called(method, code string, took time.Duration) {
	m.calls.WithLabelValues(method, code).Observe(took.Seconds())
}

// Synced records an fsync of the log store.
func (m *Metrics) Synced(took time.Duration) { m.syncTook.Observe(took.Seconds()) }

// Notified counts a notification of an alert's receiver.
func (m *Metrics) Notified(receiver, result string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.receivers[receiver] = true
	m.notifications.WithLabelValues(receiver, result).Inc()
}

// forgetReceivers deletes the series of receivers that no longer exist.
func (m *Metrics) forgetReceivers(c *catalogcache.Snapshot) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for name := range m.receivers {
		if !slices.ContainsFunc(c.State.Receivers, func(r *internalv1.ReceiverDef) bool { return r.Name == name }) {
			delete(m.receivers, name)
			m.notifications.DeletePartialMatch(prometheus.Labels{"receiver": name})
		}
	}
}

// KafkaServed implements kafka.Observer.
func (m *Metrics) KafkaServed(request string, took time.Duration) {
	m.kafka.WithLabelValues(request).Observe(took.Seconds())
	if request == "Produce" {
		m.appendTook.Observe(took.Seconds())
	}
}

// Readable records the age of a view's data when it became readable.
func (m *Metrics) Readable(view ids.StreamID, age time.Duration) {
	m.latency.WithLabelValues(m.detailed.of(view)).Observe(age.Seconds())
}

// Statement records a statement that has ended.
func (m *Metrics) Statement(protocol, kind string, began time.Time, err error) {
	m.executed.Add(1)
	if err != nil {
		m.failed.Add(1)
		m.statements.WithLabelValues(protocol, kind, fault.Status(err).Code().String()).Observe(time.Since(began).Seconds())
		return
	}
	last := m.lastSeries.Load()
	if last == nil || last.protocol != protocol || last.kind != kind {
		last = &statementSeries{protocol, kind, m.statements.WithLabelValues(protocol, kind, "OK")}
		m.lastSeries.Store(last)
	}
	last.Observe(time.Since(began).Seconds())
}

// statementSeries is the histogram of the successful statements of one protocol and kind.
type statementSeries struct {
	protocol, kind string
	prometheus.Observer
}

func (m *Metrics) statementCounts() (all, failed uint64) { return m.executed.Load(), m.failed.Load() }

// Configure assigns labels to new streams and views, as long as there are enough for all, and releases those of dropped objects.
func (m *Metrics) Configure(c *catalogcache.Snapshot) {
	m.forgetReceivers(c)
	if fitsLabels(c) {
		m.chooseLabels(c, totals{at: time.Now()})
	}
}

// fitsLabels reports whether all streams and views can have labels. It does not read the rest of a large catalog.
func fitsLabels(c *catalogcache.Snapshot) bool {
	streams, views := 0, 0
	for i := 0; i < len(c.State.Streams) && streams <= maxLabels; i++ {
		if streamHasMetrics(c.State.Streams[i]) {
			streams++
		}
	}
	for i := 0; i < len(c.State.Views) && views <= maxDetailed; i++ {
		if hasMetrics(c, c.State.Views[i]) {
			views++
		}
	}
	return streams <= maxLabels && views <= maxDetailed
}

func streamHasMetrics(d *internalv1.StreamDef) bool { return !d.Internal && !catalogcache.IsLane(d) }

// labelled returns the names of the streams and views that have metrics.
func labelled(c *catalogcache.Snapshot) (streams, views map[ids.StreamID]string) {
	streams, views = make(map[ids.StreamID]string, len(c.Streams)), make(map[ids.StreamID]string, len(c.Views))
	for id, d := range c.Streams {
		if streamHasMetrics(d) {
			streams[id] = d.Stream.Name
		}
	}
	for id, d := range c.Views {
		if hasMetrics(c, d) {
			views[id] = d.Name
		}
	}
	return streams, views
}

// hasMetrics reports whether a view appears in metrics and charts. Internal views do not.
func hasMetrics(c *catalogcache.Snapshot, d *internalv1.ViewDef) bool {
	return d != nil && !catalogcache.Hidden(d) && !d.GetAlert().GetBuiltIn() && (d.Table == 0 || !c.Streams[ids.StreamID(d.Table)].GetInternal())
}

// labelsDue reports whether the objects have changed since labels were last chosen, or a new ranking may be due.
func (m *Metrics) labelsDue(st *internalv1.ClusterState, now time.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if slices.Equal(m.labelled.GetStreams(), st.Streams) && slices.Equal(m.labelled.GetViews(), st.Views) && now.Sub(m.labelledAt) < rankEvery/5 {
		return false
	}
	m.labelled, m.labelledAt = st, now
	return true
}

// chooseLabels gives the streams and views with the most traffic labels of their own.
func (m *Metrics) chooseLabels(c *catalogcache.Snapshot, t totals) {
	if !m.labelsDue(c.State, t.at) {
		return
	}
	streams, views := labelled(c)
	traffic := make(map[ids.StreamID]uint64, len(t.views))
	for _, v := range t.views {
		traffic[v.View] = v.RowsIn
	}
	byRows := func(id ids.StreamID) uint64 { return traffic[id] }
	m.mu.Lock()
	defer m.mu.Unlock()
	gone := m.streams.choose(streams, func(id ids.StreamID) uint64 { return t.taken[id].Records }, t.at)
	gone = append(gone, m.views.choose(views, byRows, t.at)...)
	for _, name := range m.detailed.choose(views, byRows, t.at) {
		m.latency.DeleteLabelValues(name)
	}
	for _, t := range m.counts {
		t.forget(gone, func(id ids.StreamID) bool { return streams[id] != "" || views[id] != "" })
	}
}

// accumulate records an object's count for a labeled counter; see tally.
func (m *Metrics) accumulate(metric string, id ids.StreamID, label string, count uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	t := m.counts[metric]
	if t == nil {
		t = &tally{}
		m.counts[metric] = t
	}
	t.add(id, label, count)
}

func (m *Metrics) sums(metric string) map[string]uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	if t := m.counts[metric]; t != nil {
		return maps.Clone(t.sums)
	}
	return nil
}

// notificationsMetric is the only counter that is updated as events happen instead of at a scrape.
const notificationsMetric = "notifications_total"
