package sinks

import (
	"context"
	"log/slog"
	"slices"
	"strconv"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/catalog"
	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/logreader"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/cluster/subscribe"
	"github.com/millrace/millrace/cluster/systable"
	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/chores"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/lifetime"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// Querier runs a query over users' relations with the privileges of the node.
type Querier interface {
	OwnSQL(ctx context.Context, text string, row func(d *record.Delta, i int), values ...record.Value) (tag string, err error)
}

// Binder resolves the definition of a sink into its connector and the specification that the connector is opened with.
type Binder interface {
	Bind(c *catalogcache.Snapshot, def *internalv1.Connector, own func(*connect.Connector) []connect.Option) (*connect.Connector, connect.Options, error)
	SinkSpec(c *catalogcache.Snapshot, def *internalv1.SinkDef, reads *sql.Object, options connect.Options) (connect.SinkSpec, error)
}

// ChangeRetention keeps the changes of views until their sinks have written them.
type ChangeRetention interface {
	KeepChanges(after map[ids.StreamID]ids.Tick)
	HeldChanges(view ids.StreamID) uint64
}

// Changelogs reports the progress of changelogs, whose changes are retained like those of sinks.
type Changelogs interface {
	ChangelogTicks(context.Context, *catalogcache.Snapshot) (map[uint64]ids.Tick, error)
}

// Writes reports the newest tick that this node has acknowledged to a client.
type Writes interface {
	Newest() ids.Tick
}

// Ticks reports the newest tick that this node has received, and when it arrived.
type Ticks interface {
	LastTick() (ids.Tick, time.Time)
}

// Startup reports whether the node has caught up with the cluster state. Before that, it replays states that may be long outdated.
type Startup interface {
	CaughtUp() bool
}

// Deps is what the Runner needs.
type Deps struct {
	Self    ids.NodeID
	Applied *catalogcache.Applied
	Startup Startup
	Scope   *lifetime.Scope
	Chores  *chores.Clock
	Log     *slog.Logger

	Tables      *systable.Store
	SQL         Querier // searches for duplicate keys
	Binder      Binder
	Coord       Ticks
	Views       ChangeRetention
	Changelogs  Changelogs
	Subscribers Subscribers
	Written     Writes
	Gateway     *reading.Gateway
	Follower    *subscribe.Follower
	Records     *logreader.Reader

	StatementTimeout time.Duration // how long a read waits for its tick
	MaxStaleness     time.Duration // of a tick that is read
}

// keepEvery is how often a node reads the sinks' progress, to release the changes that they have written.
const keepEvery = 5 * time.Second

// Runner runs the sinks that belong to this node. A sink belongs to the primary of the partition that its ID hashes to. If two nodes briefly
// claim a sink, the epoch in internaltable.Sinks fences the older one, as does the epoch in a target that stores one.
type Runner struct {
	Deps
	wake chan struct{} // buffered: there is a new catalog

	all    sync.WaitGroup
	mu     sync.Mutex
	tasks  map[uint64]*sinkTask // by sink
	taken  map[uint64]ids.Tick  // by sink, the last known tick of its target
	logged map[uint64]ids.Tick  // the same for changelogs, by stream
	held   map[string]ids.Tick  // by the name of a view, the lowest tick of its named subscribers; nil until they have been read
}

// sinkTask is a sink that runs on this node.
type sinkTask struct {
	def    *internalv1.SinkDef
	with   []proto.Message // the connection, secrets and columns, whose change also restarts the sink
	writer *Writer
	stop   context.CancelFunc
	done   chan struct{}
}

// NewRunner returns a Runner that starts no sink until Run is called.
func NewRunner(d Deps) *Runner {
	return &Runner{Deps: d, wake: make(chan struct{}, 1), tasks: map[uint64]*sinkTask{}, taken: map[uint64]ids.Tick{}}
}

// Options returns the options that a connector accepts for a sink.
func Options(c *connect.Connector) []connect.Option {
	return slices.Concat(connect.SinkOptions, c.Sink)
}

// Configure receives a new catalog. It does not block.
func (r *Runner) Configure(c *catalogcache.Snapshot) {
	r.retainChanges(c)
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// Run runs the sinks until ctx ends.
func (r *Runner) Run(ctx context.Context) error {
	defer r.all.Wait()
	look := r.Chores.Every(keepEvery)
	defer look.Stop()
	for {
		c := r.Applied.Snapshot()
		select {
		case <-ctx.Done():
			return nil
		case <-r.wake:
			if c = r.Applied.Snapshot(); c != nil && r.Startup.CaughtUp() {
				r.reconcile(ctx, c)
			} else if retry.Pause(ctx, retry.Soon) == nil { // the node is still replaying old states
				r.Configure(c)
			}
		case <-look.C:
			if c != nil && r.Startup.CaughtUp() && hasSubscribers(c) {
				r.refreshSubscribers(ctx, c)
			}
			if c != nil && r.Startup.CaughtUp() && (len(r.readers(c)) > 0 || len(r.taken) > 0) {
				r.refreshProgress(ctx, c)
			}
		}
	}
}

// reconcile starts and stops sinks to match a catalog.
func (r *Runner) reconcile(ctx context.Context, c *catalogcache.Snapshot) {
	r.mu.Lock()
	defer r.mu.Unlock()
	wanted := map[uint64]bool{}
	for _, def := range c.State.Sinks {
		if def.Connector.GetPaused() || !c.Owns(r.Self, sinkKey(def.Id)) {
			continue
		}
		wanted[def.Id] = true
		old, with := r.tasks[def.Id], append(c.Connects(def.Connector), c.ColumnsRead(def))
		if old != nil && old.def.Name == def.Name && proto.Equal(old.def.Connector, def.Connector) && slices.EqualFunc(old.with, with, proto.Equal) {
			continue
		}
		r.tasks[def.Id] = r.start(ctx, def, with, old)
	}
	for id, t := range r.tasks {
		if !wanted[id] {
			t.stop()
			delete(r.tasks, id)
		}
	}
}

func sinkKey(id uint64) string { return "sink/" + strconv.FormatUint(id, 10) }

// start starts a sink's writer once the task of its previous definition has ended.
func (r *Runner) start(ctx context.Context, def *internalv1.SinkDef, with []proto.Message, old *sinkTask) *sinkTask {
	t := &sinkTask{def: def, with: with, done: make(chan struct{})}
	ctx, t.stop = context.WithCancel(ctx)
	t.writer = &Writer{
		Log:  r.Log.With("sink", def.Name),
		Work: func(ctx context.Context) (*Work, error) { return r.sinkWork(ctx, def) }, Store: &tableStore{tables: r.Tables, sink: def.Id},
	}
	r.all.Go(func() {
		defer close(t.done)
		defer t.stop()
		if old != nil {
			old.stop()
			<-old.done
		}
		t.writer.Run(ctx)
	})
	return t
}

// sinkWork resolves a sink's input and target from the current catalog.
func (r *Runner) sinkWork(ctx context.Context, def *internalv1.SinkDef) (*Work, error) {
	if err := r.Applied.Sync(ctx); err != nil { // an isolated node must not take over
		return nil, err
	}
	if err := r.Applied.AwaitState(ctx, func(c *catalogcache.Snapshot) bool { return !catalog.AwaitsFirstTick(c.State) }); err != nil {
		return nil, err
	}
	c := r.Applied.Snapshot()
	if !c.Owns(r.Self, sinkKey(def.Id)) {
		return nil, fault.New(fault.Unavailable, "another node writes to this sink's target")
	}
	var reads *sql.Object
	if now := sinkByID(c, def.Id); now != nil { // def may name a view that has since been replaced and dropped
		reads = c.SinkReads(now)
	}
	if reads == nil {
		return nil, fault.New(fault.Unavailable, "the sink's input does not exist")
	}
	connector, options, err := r.Binder.Bind(c, def.Connector, Options)
	if err != nil {
		return nil, err
	}
	w := &Work{
		Connector: connector, Created: ids.Tick(def.CreatedTick), Round: def.Connector.Round, Start: def.Connector.Start,
		Restored: catalog.RestoredIdentityOf(def.Connector).Tick, Epochs: catalog.FirstEpoch(c.State, def.Connector),
	}
	if w.Sink, err = r.Binder.SinkSpec(c, def, reads, options); err != nil {
		return nil, err
	}
	if reads.Kind == syntax.ObjectStream {
		read := w.Sink.Columns
		if reads.Plan != nil {
			q, err := newSinkQuery(reads.Plan)
			if err != nil {
				return nil, err
			}
			read, w.Query = q.read, q.run
		}
		feed := &logFeed{runner: r, stream: subscribe.FollowedLog(reads, read)}
		w.Stream, w.Feed, w.Ends = true, feed, feed.ends
		w.Truncated = func() ids.Tick { return r.Applied.Snapshot().TruncatedTick(ids.StreamID(reads.ID)) }
		log, age := c.LogOf(reads.Stream), r.Applied.TickAge(ids.Tick(def.CreatedTick))
		w.Outlived = log.RetentionUs > 0 && age.Microseconds() > log.RetentionUs || log.RetentionBytes > 0 && age > time.Minute
		for i := range w.Sink.Columns {
			w.Pick = append(w.Pick, i)
		}
		return w, nil
	}
	feed := &viewFeed{runner: r, sink: def.Id, view: reads, columns: reads.WithoutComputed().Columns, least: w.Created}
	for _, f := range w.Sink.Columns {
		w.Pick = append(w.Pick, feed.columns.Index(f.Name))
	}
	if len(w.Sink.Key) == 0 {
		feed.order = w.Pick
	}
	for _, column := range w.Sink.Key {
		feed.key = append(feed.key, w.Pick[column])
	}
	w.Feed, w.Duplicates, w.Retained = feed, r.duplicateSearch(feed, w), feed.retained
	w.Expires = func() bool { return r.Applied.Snapshot().RowsExpire(feed.current().ID, w.Created) }
	return w, nil
}

// retainChanges tells the view runtime which changes the sinks still need. While a sink's progress is unknown, all changes are kept, space
// permitting.
func (r *Runner) retainChanges(c *catalogcache.Snapshot) {
	r.mu.Lock()
	defer r.mu.Unlock()
	low := map[ids.StreamID]ids.Tick{}
	for _, reader := range append(r.readers(c), r.subscribed(c)...) {
		if at, ok := low[reader.view]; !ok || reader.taken < at {
			low[reader.view] = reader.taken
		}
	}
	for _, v := range c.HiddenViews() { // a lagging sink still reads the views that were replaced
		if len(low) == 0 || v.ReplacedBy == 0 {
			continue
		}
		if at, ok := low[ids.StreamID(c.Newest(v.Id))]; ok {
			low[ids.StreamID(v.Id)] = at
		}
	}
	r.Views.KeepChanges(low)
}

// durableReader is a sink, a changelog, or the named subscribers of a view.
type durableReader struct {
	view           ids.StreamID
	created, taken ids.Tick
}

// readers lists the sinks and changelogs. The caller holds r.mu, or is Run.
func (r *Runner) readers(c *catalogcache.Snapshot) (out []durableReader) {
	for _, def := range c.State.Sinks {
		out = append(out, durableReader{ids.StreamID(c.Newest(def.Reads)), ids.Tick(def.CreatedTick), r.taken[def.Id]})
	}
	for _, def := range c.ChangeStreams() {
		out = append(out, durableReader{ids.StreamID(def.ChangelogOf), ids.Tick(def.CreatedTick), r.logged[def.Stream.Id]})
	}
	return out
}

// Lags reports whether a sink, changelog or named subscriber of a view, or of its successor, may not have written a tick yet.
func (r *Runner) Lags(c *catalogcache.Snapshot, view uint64, tick ids.Tick) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(append(r.readers(c), r.subscribed(c)...), func(reader durableReader) bool {
		return reader.view == ids.StreamID(c.Newest(view)) && max(reader.taken, reader.created) < tick
	})
}

// sinkByID returns nil if the sink has been dropped.
func sinkByID(c *catalogcache.Snapshot, id uint64) *internalv1.SinkDef {
	if i := slices.IndexFunc(c.State.Sinks, func(s *internalv1.SinkDef) bool { return s.Id == id }); i >= 0 {
		return c.State.Sinks[i]
	}
	return nil
}

// refreshProgress reads the progress of all sinks, and deletes the rows of dropped sinks.
func (r *Runner) refreshProgress(ctx context.Context, c *catalogcache.Snapshot) {
	taken, err := takenTicks(ctx, r.Tables)
	if err != nil {
		r.Log.Debug("cannot read the progress of sinks", "error", err)
		return
	}
	logged, err := r.Changelogs.ChangelogTicks(ctx, c)
	if err != nil {
		r.Log.Debug("cannot read the progress of changelogs", "error", err)
		logged = r.logged
	}
	r.mu.Lock()
	r.taken, r.logged = taken, logged
	r.mu.Unlock()
	r.retainChanges(c)
	for id := range taken {
		if sinkByID(c, id) != nil || id >= c.State.NextObjectId || !c.Owns(r.Self, sinkKey(id)) {
			continue
		}
		if err := (&tableStore{tables: r.Tables, sink: id}).forget(ctx); err != nil {
			r.Log.Debug("cannot delete the rows of a dropped sink", "error", err)
		}
	}
}

// Status returns the status of the sinks that run here. For other sinks it returns only the local facts, without a state.
func (r *Runner) Status() (out []*internalv1.ConnectorStatus) {
	now, _ := r.Coord.LastTick()
	c := r.Applied.Snapshot()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, def := range c.State.Sinks {
		s := &internalv1.ConnectorStatus{Object: def.Id, Behind: -1, BehindUs: -1, HeldBytes: r.Views.HeldChanges(ids.StreamID(c.Newest(def.Reads)))}
		if t := r.tasks[def.Id]; t != nil {
			w := t.writer.Status()
			s.State, s.Error, s.Tick, s.Rows, s.Refused, s.Retries = w.State, w.Error, uint64(w.Tick), w.Rows, w.Refused, w.Retries
			if s.DeadLetters = w.DeadLetters; !w.At.IsZero() {
				s.ErrorUs = w.At.UnixMicro()
			}
			if w.Tick > 0 {
				s.BehindUs = max(0, int64(now)-int64(w.Tick))
			}
		} else if s.Tick = uint64(r.taken[def.Id]); s.HeldBytes == 0 && s.Tick == 0 {
			continue
		}
		out = append(out, s)
	}
	return out
}

// Retry ends the backoff of a sink, if it runs here.
func (r *Runner) Retry(sink uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if t := r.tasks[sink]; t != nil {
		t.writer.Retry()
	}
}

// Taken returns the last tick that a sink's target is known to have.
func (r *Runner) Taken(sink uint64) ids.Tick {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.taken[sink]
}
