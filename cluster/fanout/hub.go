package fanout

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/logreader"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/cluster/subscribe"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/lifetime"
	"github.com/millrace/millrace/internal/resource"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
)

// Config is what a Hub needs.
type Config struct {
	Catalog  *catalogcache.Applied
	Scope    *lifetime.Scope
	Gateway  *reading.Gateway
	Follower *subscribe.Follower
	Logs     *logreader.Reader
	Memory   *reading.Memory
	Readers  *reading.Readers // counts each feed, and each subscription while it catches up
	Written  func() ids.Tick  // the newest tick of a write that this node has acknowledged

	MaxSubscribers   int
	MaxStaleness     time.Duration
	StatementTimeout time.Duration // for which a subscription waits for its first tick, or for a reader
}

// Hub holds the feeds of a node.
type Hub struct {
	cfg         Config
	subscribers resource.Slots
	queued      atomic.Int64 // bytes

	mu    sync.Mutex
	feeds map[feedKey]*feed
}

// feedKey identifies the subscriptions that can share a reader.
type feedKey struct {
	object  uint64
	columns string
}

// New returns a hub without subscriptions.
func New(cfg Config) *Hub {
	full := func(holder string) error {
		return fault.New(fault.Exhausted, "this node is already serving %d subscriptions (--max-subscribers)%s; close some, or use another node", cfg.MaxSubscribers, holder).
			WithReason(reading.ReasonReaders).WithRetryAfter(resource.RetryAfter)
	}
	return &Hub{cfg: cfg, feeds: map[feedKey]*feed{}, subscribers: resource.Slots{Limit: cfg.MaxSubscribers, Full: full}}
}

// acquire returns the feed of a source, which it starts if there is none. The caller must release it.
func (h *Hub) acquire(ctx context.Context, source *sql.Object) (*feed, error) {
	key := feedKey{object: source.ID}
	for _, f := range source.Columns {
		key.columns += fmt.Sprintf("%q %d ", f.Name, f.Type)
	}
	// A feed starts at the newest tick, so that one subscriber's old tick can neither delay nor fail the others.
	for start := ids.Tick(0); ; {
		if f, err := h.use(key, source, start); f != nil || err != nil {
			return f, err
		}
		l, err := h.Newest(ctx, source, 1)
		if err != nil {
			return nil, err
		}
		start = l.Tick
	}
}

// use counts a user of a feed. If there is no feed, it starts one after the tick start, or returns nil if start is 0.
func (h *Hub) use(key feedKey, source *sql.Object, start ids.Tick) (*feed, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if f := h.feeds[key]; f != nil {
		f.users++
		return f, nil
	}
	if start == 0 {
		return nil, nil
	}
	leave, err := h.cfg.Readers.Enter(context.Background()) // the feed belongs to no single subscriber
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(context.Background()) // the reader also ends when the node stops
	f := &feed{key: key, stop: stop, queued: &h.queued, users: 1, done: start, routes: map[string]*route{}, waiting: map[*member]bool{}}
	h.feeds[key] = f
	h.cfg.Scope.Go(func() {
		defer leave()
		err := h.cfg.Scope.Guarded(func() error { return h.read(ctx, source, start, f) })()
		h.mu.Lock()
		h.forget(f)
		h.mu.Unlock()
		f.end(err)
	})
	return f, nil
}

func (h *Hub) release(f *feed) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if f.users--; f.users == 0 {
		f.stop()
		h.forget(f)
	}
}

// forget keeps new subscriptions from joining a feed. h.mu is held.
func (h *Hub) forget(f *feed) {
	if h.feeds[f.key] == f {
		delete(h.feeds, f.key)
	}
}

// read passes a source's changes after a tick to a subscriber, until an error occurs.
func (h *Hub) read(ctx context.Context, source *sql.Object, after ids.Tick, to Subscriber) error {
	if source.Kind == syntax.ObjectStream {
		return h.cfg.Follower.FollowLog(ctx, source, after, to)
	}
	return h.cfg.Follower.Follow(ctx, source, after, 0, 0, to)
}

// Newest returns the newest tick at which a view, table or stream can be read. It waits until that is at least minTick.
func (h *Hub) Newest(ctx context.Context, o *sql.Object, minTick ids.Tick) (*reading.Snapshot, error) {
	return h.newestOfAll(ctx, []*sql.Object{o}, minTick)
}

// newestOfAll is Newest for several relations.
func (h *Hub) newestOfAll(ctx context.Context, all []*sql.Object, minTick ids.Tick) (*reading.Snapshot, error) {
	ctx, cancel := retry.WithinDeadline(ctx, h.cfg.StatementTimeout)
	defer cancel()
	inputs := make([]reading.Input, len(all))
	for i, o := range all {
		first, err := h.firstTick(ctx, o)
		if err != nil {
			return nil, err
		}
		inputs[i], minTick = reading.Input{Object: o.ID, Name: o.Name, View: o.Kind != syntax.ObjectStream}, max(minTick, first)
	}
	return h.cfg.Gateway.Readable(ctx, inputs, minTick, h.cfg.Written(), h.cfg.MaxStaleness)
}

// checkSince returns an error if a tick is before the firstTick of one of some relations.
func (h *Hub) checkSince(ctx context.Context, all []*sql.Object, tick ids.Tick) error {
	for _, o := range all {
		first, err := h.firstTick(ctx, o)
		if err != nil {
			return err
		}
		if tick < first {
			return reading.NotRetained(reading.Input{Name: o.Name, AsOf: tick}, first)
		}
	}
	return nil
}

// firstTick returns the first tick at which a view has its name, or after which TRUNCATE has removed no record of a stream.
func (h *Hub) firstTick(ctx context.Context, o *sql.Object) (ids.Tick, error) {
	if o.Kind == syntax.ObjectStream {
		return h.cfg.Catalog.Snapshot().TruncatedTick(ids.StreamID(o.ID)), nil
	}
	swapped, err := h.cfg.Catalog.SwapTick(ctx, o.ID)
	return max(swapped, h.cfg.Catalog.CreatedTick(o)), err
}

// awaitReader is Readers.Enter that waits for a while. After a restart, all subscribers need a reader at once, and each only briefly.
func (h *Hub) awaitReader(ctx context.Context) (leave func(), err error) {
	ctx, cancel := context.WithTimeout(ctx, h.cfg.StatementTimeout)
	defer cancel()
	return retry.Call(ctx, retry.Backoff{Min: 20 * time.Millisecond, Max: time.Second}.Delay, func(int) (func(), bool, error) {
		leave, err := h.cfg.Readers.Enter(context.Background()) // a brief reader displaces nobody
		return leave, err != nil, err
	})
}

// checkRetained returns an error if retention may have removed records of a stream that are newer than a tick. A reader of the log would skip
// them without noticing.
func (h *Hub) checkRetained(ctx context.Context, stream *sql.Object, after ids.Tick) error {
	c := h.cfg.Catalog.Snapshot()
	def := c.Streams[ids.StreamID(stream.ID)].GetStream()
	expired := def.GetRetentionUs() > 0 && int64(after) < time.Now().UnixMicro()-def.RetentionUs
	if !expired && def.GetRetentionBytes() == 0 {
		return nil
	}
	for i := range c.PartitionsOf(def) {
		at, log, ok := c.Place(def, i)
		if !ok {
			continue
		}
		// The records are complete if the log has its first offset, or still has a batch that is not newer than the tick.
		complete := true
		err := h.cfg.Logs.Records(ctx, &internalv1.RecordsRequest{Stream: uint64(log), Partition: uint32(at)}, func(b *internalv1.RecordsResponse) error {
			if complete = b.StartOffset == 0 || b.Count > 0 && ids.Tick(b.Tick) <= after; !complete && b.Count == 0 {
				return nil
			}
			return logreader.ErrStop
		})
		if err != nil && !errors.Is(err, logreader.ErrStop) {
			return err
		}
		if !complete {
			return fault.New(fault.NotFound, "retention may have removed records of stream %q after tick %d; subscribe again without AFTER TICK", stream.Name, after).
				WithReason(partition.ReasonRemoved)
		}
	}
	return nil
}
