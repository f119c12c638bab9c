package alerts

import (
	"context"
	"fmt"
	"log/slog"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/subscribe"
	"github.com/millrace/millrace/cluster/systable"
	"github.com/millrace/millrace/internal/chores"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/internaltable"
	"github.com/millrace/millrace/internal/lifetime"
	"github.com/millrace/millrace/internal/network"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/internal/version"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/service/notify"
	"github.com/millrace/millrace/service/trace"
	"github.com/millrace/millrace/sql/syntax"
)

// Startup reports whether the node has caught up with the cluster state. Before that, it replays states that may be long outdated.
type Startup interface {
	CaughtUp() bool
}

// Observer counts notifications by receiver and result.
type Observer interface {
	Notified(receiver, result string)
}

// Tracer adds a span to the trace of a tick.
type Tracer interface {
	Span(tick ids.Tick, name string, start time.Time, attrs ...trace.Attr)
}

// Clock returns the cluster's time, which never runs behind the ticks.
type Clock interface {
	Time() time.Time
}

// Deps is what the Service needs.
type Deps struct {
	ExternalLabels map[string]string // are added to the instances of Prometheus rules

	Self     ids.NodeID
	Started  time.Time // distinguishes this process from earlier ones of the same node
	Applied  *catalogcache.Applied
	Startup  Startup
	Tables   *systable.Store
	Follower *subscribe.Follower
	SQL      Querier // traces the records that notifications contain
	Scope    *lifetime.Scope
	Clock    Clock
	Now      func() time.Time // the time by which silences expire
	Network  network.Network  // reaches the receivers
	Chores   *chores.Clock
	Metrics  Observer
	Tracer   Tracer
	Log      *slog.Logger
}

// Service delivers the alerts that belong to this node. An alert belongs to the primary of the partition that its name hashes to. If two nodes
// both claim an alert, the row versions in internaltable.Notified decide.
type Service struct {
	Deps
	client *notify.Client
	wake   chan struct{} // buffered: there is a new catalog
	lanes  atomic.Int64  // lanes started so far, for unique owner names

	tracing chan struct{} // buffered: one element for each running TRACE

	historySwept atomic.Int64 // when old episodes were last deleted, in microseconds since the Unix epoch

	alerts  map[string]*alertTask // by name; used only by Run
	running sync.Map              // *notify.Lane to the name of its alert
}

// alertTask is an alert that this node is responsible for.
type alertTask struct {
	rows    *alertRows
	history *alertHistory
	records *alertRecords
	def     alertDefinition
	ended   bool
	all     sync.WaitGroup
	stop    context.CancelFunc // stops all its goroutines
	ctx     context.Context
	unwatch context.CancelFunc // stops following the rows; nil while they are not followed
	lanes   map[string]*laneTask
	closed  chan struct{} // closed when a dropped alert's history is resolved; nil unless it was dropped
}

// laneTask is a running lane. done is closed when it has ended.
type laneTask struct {
	receiver *internalv1.ReceiverDef
	stop     context.CancelFunc
	done     chan struct{}
}

// New returns a Service that delivers nothing until Run is called.
func New(d Deps) *Service {
	return &Service{
		Deps: d, client: notify.NewClient(d.Network, "Millrace/"+version.Number), wake: make(chan struct{}, 1), tracing: make(chan struct{}, tracesAtOnce),
		alerts: map[string]*alertTask{},
	}
}

// Configure signals a new catalog. It does not block.
func (t *Service) Configure(*catalogcache.Snapshot) {
	select {
	case t.wake <- struct{}{}:
	default:
	}
}

// Run delivers alerts until ctx ends.
func (t *Service) Run(ctx context.Context) error {
	defer t.client.Close()
	defer func() {
		for _, a := range t.alerts {
			a.stop()
		}
		for _, a := range t.alerts {
			a.all.Wait()
		}
	}()
	owned := map[ids.PartitionID]bool{}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-t.wake:
		}
		c := t.Applied.Snapshot()
		if c == nil || !t.Startup.CaughtUp() { // the node is still replaying old states
			if retry.Pause(ctx, retry.Soon) == nil {
				t.Configure(nil)
			}
			continue
		}
		t.reconcile(ctx, c)
		if gained := t.notePartitions(c, owned); gained && len(c.State.Receivers) > 0 {
			t.resolveDropped(ctx, c)
		}
	}
}

// owns reports whether an alert belongs to this node.
func (t *Service) owns(c *catalogcache.Snapshot, alert string) bool {
	return c.Owns(t.Self, alert)
}

// notePartitions updates the set of partitions whose primary is here, and reports whether it has gained any.
func (t *Service) notePartitions(c *catalogcache.Snapshot, owned map[ids.PartitionID]bool) (gained bool) {
	for _, p := range c.State.Partitions {
		id := ids.PartitionID(p.Id)
		here := ids.NodeID(p.Primary) == t.Self
		gained = gained || here && !owned[id]
		owned[id] = here
	}
	return gained
}

// reconcile starts and stops tasks to match a catalog.
func (t *Service) reconcile(ctx context.Context, c *catalogcache.Snapshot) {
	there := map[string]bool{}
	for _, v := range c.Alerts() {
		if !t.owns(c, v.Name) {
			continue
		}
		there[v.Name] = true
		a := t.task(ctx, v.Name)
		a.records.expire()
		t.follow(a, t.definition(c, v))
		t.runLanes(a, c, func(r *internalv1.ReceiverDef) bool {
			return v.Alert.NotifyAll || slices.Contains(v.Alert.Notify, r.Name)
		})
	}
	for name, a := range t.alerts {
		switch {
		case there[name]:
		case !t.owns(c, name): // its new owner takes over
			a.stop()
			a.all.Wait()
			delete(t.alerts, name)
		default:
			t.end(a, c)
			if len(a.lanes) == 0 && isClosed(a.closed) {
				a.stop()
				a.all.Wait()
				delete(t.alerts, name)
			}
		}
	}
}

// task returns the task of an alert, and creates it if necessary.
func (t *Service) task(ctx context.Context, name string) *alertTask {
	a := t.alerts[name]
	if a == nil {
		a = &alertTask{rows: newAlertRows(t, name), history: newAlertHistory(t, name), lanes: map[string]*laneTask{}}
		a.records = newAlertRecords(t.traceAsOwner(&a.all), func() uint64 { return t.Applied.Snapshot().State.Index })
		a.ctx, a.stop = context.WithCancel(ctx)
		a.all.Go(func() { a.history.run(a.ctx) })
		t.alerts[name] = a
	}
	return a
}

// definition returns the current definition of an alert.
func (t *Service) definition(c *catalogcache.Snapshot, v *internalv1.ViewDef) alertDefinition {
	def := alertDefinition{view: v, object: c.Objects[ids.StreamID(v.Id)]}
	for _, s := range c.State.Silences {
		if s.Alert == v.Name {
			def.silences = append(def.silences, s)
		}
	}
	if m := c.Members[t.Self]; m != nil && m.Http != "" {
		page := url.URL{Scheme: "http", Host: m.Http, Path: "/"}
		def.home = page.String()
		page.Path, page.Fragment = "/alerts", v.Name
		def.url = page.String()
	}
	return def
}

// same reports whether two definitions produce the same notifications.
func (d *alertDefinition) same(o *alertDefinition) bool {
	return d.view != nil && o.view != nil && d.view.Id == o.view.Id && d.url == o.url && proto.Equal(d.view.Alert, o.view.Alert) &&
		slices.EqualFunc(d.silences, o.silences, func(a, b *internalv1.SilenceDef) bool { return a.Id == b.Id && a.UntilUs == b.UntilUs })
}

// follow follows the rows of an alert, and restarts if its definition has changed.
func (t *Service) follow(a *alertTask, def alertDefinition) {
	if a.unwatch != nil && a.def.same(&def) {
		return
	}
	if a.unwatch != nil {
		a.unwatch()
	}
	a.def, a.ended = def, false
	a.rows.define(def)
	a.history.define(a.rows, def)
	var ctx context.Context
	ctx, a.unwatch = context.WithCancel(a.ctx)
	a.all.Go(func() { a.rows.follow(ctx, def, a.history.keep) })
}

// runLanes runs one lane for each endpoint of the receivers for which selected is true, and stops all other lanes.
func (t *Service) runLanes(a *alertTask, c *catalogcache.Snapshot, selected func(*internalv1.ReceiverDef) bool) {
	wanted := map[string]bool{}
	for _, r := range c.State.Receivers {
		if !selected(r) || syntax.LacksSecret(r.Type, r.Urls, r.Options) {
			continue
		}
		receiver := notify.Receiver{Name: r.Name, Type: r.Type, URLs: r.Urls, Options: r.Options}
		for _, e := range receiver.Endpoints() {
			key := r.Name + "/" + e.ID
			wanted[key] = true
			if l := a.lanes[key]; l != nil && proto.Equal(l.receiver, r) && !isClosed(l.done) {
				continue
			}
			a.stopLane(key)
			a.lanes[key] = t.lane(a, c, r, e)
		}
	}
	for key, l := range a.lanes {
		if wanted[key] {
			continue
		}
		a.stopLane(key)
		if removed := l.receiver.Name; !slices.ContainsFunc(c.State.Receivers, func(r *internalv1.ReceiverDef) bool { return r.Name == removed }) {
			a.all.Go(func() { t.forget(a.ctx, a.rows.name, removed) })
		}
	}
}

// forget deletes the notification state of a dropped receiver, which a new receiver of the same name must not inherit.
func (t *Service) forget(ctx context.Context, alert, receiver string) {
	if _, err := t.notified().Delete(ctx, systable.Eq("alert", alert), systable.Eq("receiver", receiver)); err != nil {
		t.Log.Debug("cannot delete the notification state of a dropped receiver", "receiver", receiver, "err", err)
	}
}

func isClosed(c chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// stopLane stops a lane and waits for it, because two lanes with one name would conflict.
func (a *alertTask) stopLane(key string) {
	if l := a.lanes[key]; l != nil {
		l.stop()
		<-l.done
		delete(a.lanes, key)
	}
}

func (t *Service) lane(a *alertTask, c *catalogcache.Snapshot, r *internalv1.ReceiverDef, e notify.Endpoint) *laneTask {
	name := a.rows.name
	lane := &notify.Lane{
		Name:     c.State.ClusterId + "/" + name + "/" + e.ID,
		Owner:    fmt.Sprintf("%s/%d/%d", t.Self, t.Started.UnixNano(), t.lanes.Add(1)),
		Endpoint: e, Rows: a.rows, Attacher: a.records, Poster: t.client, Report: t.report, Time: t.Now,
		Store: &tableStore{svc: t, alert: name, receiver: r.Name, endpoint: e.ID},
	}
	task := &laneTask{receiver: r, done: make(chan struct{})}
	var ctx context.Context
	ctx, task.stop = context.WithCancel(a.ctx)
	a.all.Go(func() {
		defer close(task.done)
		defer task.stop()
		t.running.Store(lane, name)
		defer t.running.Delete(lane)
		if lane.Run(ctx); ctx.Err() == nil {
			t.Configure(nil) // the lane has finished, so its task may be removable
		}
	})
	return task
}

// Failures lists the alerts of this node that a receiver has not accepted.
func (t *Service) Failures() (out []*internalv1.DeliveryFailure) {
	t.running.Range(func(key, alert any) bool {
		lane := key.(*notify.Lane)
		if text := lane.Failure(); text != "" {
			out = append(out, &internalv1.DeliveryFailure{Receiver: lane.Endpoint.Name, Alert: alert.(string), Error: text})
		}
		return true
	})
	return out
}

// report records the result of a request.
func (t *Service) report(r notify.Result) {
	result := "sent"
	switch r.Answer.Outcome {
	case notify.Taken:
		for _, tick := range r.Ticks {
			t.Tracer.Span(ids.Tick(tick), "notify "+r.Endpoint.Name, r.Begun)
		}
	case notify.Refused:
		result = "refused"
		t.Log.Warn("an alert receiver rejected a notification; retrying", "receiver", r.Endpoint.Name, "err", r.Answer.Text)
	case notify.Away, notify.Unknown:
		result = "failed"
		t.Log.Info("cannot reach a receiver of alerts; retrying", "receiver", r.Endpoint.Name, "err", r.Answer.Text)
	}
	t.Metrics.Notified(r.Endpoint.Name, result)
}

// end makes the lanes of a dropped alert resolve its instances and delete their state.
func (t *Service) end(a *alertTask, c *catalogcache.Snapshot) {
	if !a.ended {
		if a.ended = true; a.unwatch != nil {
			a.unwatch()
			a.unwatch = nil
		}
		a.rows.end()
		a.closed = make(chan struct{})
		a.all.Go(func() {
			a.history.end(a.ctx)
			close(a.closed)
			t.Configure(nil)
		})
		t.runLanes(a, c, func(*internalv1.ReceiverDef) bool { return true })
	}
	for key, l := range a.lanes {
		if isClosed(l.done) {
			delete(a.lanes, key)
		}
	}
}

// resolveDropped finds alerts that were dropped while no node owned them, and notifies their receivers.
func (t *Service) resolveDropped(ctx context.Context, c *catalogcache.Snapshot) {
	type alertName struct {
		Alert string `json:"alert"`
	}
	alerts := map[string]bool{}
	err := systable.Of[alertName](t.Tables, internaltable.Notified).Scan(ctx, func(row alertName) { alerts[row.Alert] = true })
	if err != nil && fault.KindOf(err) != fault.Canceled {
		t.Log.Debug("cannot search for dropped alerts", "err", err)
	}
	for name := range alerts {
		if t.alerts[name] == nil && t.owns(c, name) && c.ByName[name] == nil {
			t.end(t.task(ctx, name), c)
		}
	}
}
