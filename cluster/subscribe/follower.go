package subscribe

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/cluster/catalogcache"
	"github.com/millrace/millrace/cluster/reading"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/plan"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/views"
)

// Config has the settings of a Follower, and the parts of the node that it uses.
type Config struct {
	Self       ids.NodeID
	Catalog    *catalogcache.Applied
	Views      *views.Reader
	Logs       *partition.Host
	Gateway    Gateway
	Partitions Partitions
	Readers    *reading.Readers
	Scope      Scope
	Written    func() ids.Tick // the newest tick of a write that this node has acknowledged to a session
	AvroSource func(context.Context) formats.AvroSource

	MaxStaleness     time.Duration // how long a node that is cut off continues to serve subscribers
	StatementTimeout time.Duration // bounds the wait for a snapshot's tick, and for the replacement of a view
	ProgressInterval time.Duration // the longest time between two messages of a subscription
	QueryMemoryBytes int64         // bounds the difference between a view and its replacement
}

// Gateway reads snapshots and reaches other nodes; see reading.Gateway.
type Gateway interface {
	Readable(ctx context.Context, inputs []reading.Input, minTick, wanted ids.Tick, maxStaleness time.Duration) (*reading.Snapshot, error)
	Query(ctx context.Context, p *plan.Plan, l *reading.Snapshot, emit func(*record.Delta) error) error
	QueryAt(ctx context.Context, p *plan.Plan, tick ids.Tick, emit func(*record.Delta) error) error
	QueryClient(ids.NodeID) (internalv1.QueryClient, error)
}

// Partitions validates another node's request, and makes local damage retryable; see reading.Partitions.
type Partitions interface {
	Requested(numbers []uint32) ([]ids.PartitionID, error)
	Spared(p ids.PartitionID, err error) error
}

// Scope ends subscriptions when the node stops serving, and turns panics into errors; see lifetime.Scope.
type Scope interface {
	Serving() context.Context
	WhileServing(context.Context) (context.Context, context.CancelFunc)
	Guarded(func() error) func() error
}

// Follower delivers the changes of views and streams to SUBSCRIBE, sinks and alerts. It is safe for concurrent use.
type Follower struct {
	cfg         Config
	openCursors atomic.Int64 // see maxFollowerCursors
}

// NewFollower returns the Follower of a node.
func NewFollower(cfg Config) *Follower { return &Follower{cfg: cfg} }

func (fo *Follower) catalog() *catalogcache.Snapshot { return fo.cfg.Catalog.Current.Load() }

// Subscribe sends the rows of a view as of a tick at or above minTick, then every tick's change, until ctx ends.
// With after set it sends the changes of later ticks only, with asOf the rows as of exactly that tick. When partitions move it goes on where it was.
func (fo *Follower) Subscribe(ctx context.Context, view *sql.Object, after, asOf, minTick ids.Tick, to subscriber) error {
	leave, err := fo.cfg.Readers.Enter(ctx)
	if err != nil {
		return err
	}
	defer leave()
	return fo.follow(ctx, view, view.Name, after, asOf, minTick, to)
}

// Follow is subscribe for the node's own purposes: it counts as no reader, for whose sake ticks would come often.
func (fo *Follower) Follow(ctx context.Context, view *sql.Object, after, asOf, minTick ids.Tick, to subscriber) error {
	return fo.follow(ctx, view, "", after, asOf, minTick, to)
}

func (fo *Follower) follow(ctx context.Context, view *sql.Object, name string, after, asOf, minTick ids.Tick, to subscriber) error {
	_, widens := to.(widening)
	_, narrows := to.(narrowing)
	_, replays := to.(replaying)
	_, omits := to.(omitting)
	narrows = narrows || !widens && view.Kind != syntax.ObjectTable
	var gap ids.Tick
	if p, ok := to.(patient); ok {
		gap = ids.Tick(p.Patience().Microseconds())
	}
	columns, every := asReceived(view, omits).Columns, fo.progressInterval(to)
	some, selects := to.(selective)
	if selects = selects && view.Kind == syntax.ObjectTable; selects {
		columns = columns[:some.UsedColumns()]
	}
	if to = (&scaledChanges{to, columns}); narrows {
		to = &narrowedChanges{to, columns}
	}
	ctx, cancel := fo.cfg.Scope.WhileServing(ctx)
	defer cancel()
	ctx, release := fo.whileFresh(ctx)
	defer release()
	var told time.Time // zero: whoever goes on after a tick hears at once how far the view is
	if after == 0 {
		view = view.At(uint64(asOf))
		first, err := fo.cfg.Catalog.SwapTick(ctx, view.ID)
		switch {
		case ctx.Err() != nil:
			return fo.ended(ctx, view)
		case err != nil:
			return err
		case asOf > 0 && asOf < first:
			return reading.NotRetained(reading.Input{Name: view.Name, AsOf: asOf}, first)
		}
		minTick = max(minTick, first)
		tick, err := fo.subscribeSnapshot(ctx, asReceived(view, omits), asOf, minTick, to)
		if err != nil && ctx.Err() != nil {
			return fo.ended(ctx, view)
		} else if err != nil {
			return err
		}
		after, told = tick, time.Now()
	} else if old, err := fo.NamedAt(ctx, view, after); err != nil {
		return err
	} else {
		if was := asReceived(old, omits).Columns; !extends(columns, was) && !(selects && extends(was, columns)) {
			return columnsChanged(old.Name)
		}
		view = old
	}
	out := &wholeTicks{to: &coveredChanges{to, ctx, fo.cfg.Catalog}, columns: columns, widens: widens || narrows, selects: selects, omits: omits, name: name, done: after, every: every, told: told}
	for {
		err := fo.subscribeOnce(ctx, view, gap, out)
		if ctx.Err() != nil {
			return fo.ended(ctx, view)
		}
		out.drop()
		if wider, ready := fo.widerCopy(view, out.done); ready && (fault.Retryable(err) || fault.KindOf(err) == fault.NotFound) {
			view = wider // it has the same changes, so there is no difference to send
			continue
		} else if wider == nil && fo.replaced(view, err) {
			next, serr := fo.successor(ctx, view, replays)
			if serr == nil && next != nil {
				if err = fo.moveOn(ctx, view, next, out, err); err == nil {
					view = next
					continue
				}
			}
		}
		if !resumable(err) {
			return err
		}
		if retry.Pause(ctx, retry.Soon) != nil {
			return fo.ended(ctx, view)
		}
	}
}

// resumable reports whether a subscription that ended with err can continue after its last tick.
func resumable(err error) bool {
	return fault.Retryable(err) && !fault.HasReason(err, views.ReasonTickNotRetained)
}

// ended says why a subscription's context has: who subscribes again elsewhere, or later, may go on then.
func (fo *Follower) ended(ctx context.Context, view *sql.Object) error {
	if fo.cfg.Scope.Serving().Err() != nil {
		return reading.Stopping()
	}
	if cause := context.Cause(ctx); fault.Retryable(cause) {
		return cause // cut off
	}
	return fault.Wrap(fault.KindOfContext(ctx), ctx.Err(), "subscription to %q ended", view.Name)
}

// subscribeSnapshot sends the view's rows as of one tick.
func (fo *Follower) subscribeSnapshot(ctx context.Context, view *sql.Object, asOf, minTick ids.Tick, to subscriber) (ids.Tick, error) {
	wait, cancel := retry.WithinDeadline(ctx, fo.cfg.StatementTimeout)
	defer cancel()
	p := reading.ScanAll(view)
	p.Stages[0].Ops[0].Scan.AsOf = uint64(asOf)
	l, err := fo.cfg.Gateway.Readable(wait, reading.InputsOf(p), minTick, fo.cfg.Written(), fo.cfg.MaxStaleness)
	if err != nil {
		return 0, err
	}
	if asOf > 0 {
		l.Tick = asOf
	}
	err = fo.cfg.Gateway.Query(ctx, p, l, func(d *record.Delta) error { return to.Change(l.Tick, d, false) })
	if err != nil {
		return 0, err
	}
	return l.Tick, to.Change(l.Tick, nil, true)
}

// subscribeOnce merges the changes of all nodes until one breaks.
func (fo *Follower) subscribeOnce(ctx context.Context, view *sql.Object, gap ids.Tick, out *wholeTicks) error {
	c := fo.catalog()
	if id := ids.StreamID(view.ID); c.Views[id] == nil && c.Streams[id] == nil {
		return fault.SQL(fault.NotFound, "42P01", "view %q was dropped", view.Name)
	}
	nodes := map[ids.NodeID][]ids.PartitionID{}
	for _, p := range c.State.Partitions {
		nodes[ids.NodeID(p.Primary)] = append(nodes[ids.NodeID(p.Primary)], ids.PartitionID(p.Id))
	}
	if nodes = reading.WithinView(c, nodes, view.ID); len(nodes[""]) > 0 {
		return fault.New(fault.Unavailable, "partition %d currently has no primary", nodes[""][0])
	}
	take := func(c change) error {
		if out.name != "" && c.rows == nil {
			if err := CheckNameNotTaken(fo.catalog(), out.name, view.ID); err != nil {
				return err
			}
		}
		if out.omits && c.rows != nil {
			c.rows = withoutComputed(view, c.rows)
		}
		if err := out.take(c); err != nil || c.rows != nil || view.Kind == syntax.ObjectStream {
			return err
		}
		if _, ready := fo.widerCopy(view, out.done); ready {
			return reading.WasReplaced(view.Name)
		}
		return nil
	}
	if fo.cfg.Views.HasSubTicks(ids.StreamID(view.ID)) {
		take = (&subTickMerger{next: take}).take
	}
	req := func(parts []ids.PartitionID) *internalv1.ChangesRequest {
		return &internalv1.ChangesRequest{
			View: view.ID, Partitions: reading.PartitionNumbers(parts), AfterTick: uint64(out.done), Gap: uint64(gap), Columns: logColumns(view),
			StreamPartitions: uint32(streamWidth(c, ids.StreamID(view.ID))), Positions: out.positions,
		}
	}
	if parts := nodes[fo.cfg.Self]; len(nodes) == 1 && parts != nil { // nothing to merge
		return fo.cfg.Scope.Guarded(func() error {
			return fo.changesHere(ctx, req(parts), parts, take)
		})()
	}
	g, ctx := errgroup.WithContext(ctx)
	var inputs []<-chan change
	for _, node := range slices.Sorted(maps.Keys(nodes)) {
		parts := nodes[node]
		ch, req := make(chan change, changeQueue), req(parts)
		inputs = append(inputs, ch)
		g.Go(fo.cfg.Scope.Guarded(func() (err error) {
			if node == fo.cfg.Self {
				err = fo.changesHere(ctx, req, parts, func(c change) error { return put(ctx, ch, c) })
			} else {
				err = fo.changesThere(ctx, node, view, req, ch)
			}
			if reading.IsReplaced(err) { // the other nodes must still deliver their changes up to the swap
				close(ch)
				return nil
			}
			return err
		}))
	}
	g.Go(fo.cfg.Scope.Guarded(func() error {
		if err := merge(ctx, inputs, out.done, take); !errors.Is(err, errInputEnded) {
			return err
		}
		return reading.WasReplaced(view.Name)
	}))
	return g.Wait()
}

func (fo *Follower) changesThere(ctx context.Context, node ids.NodeID, view *sql.Object, req *internalv1.ChangesRequest, ch chan<- change) error {
	client, err := fo.cfg.Gateway.QueryClient(node)
	if err != nil {
		return err
	}
	stream, err := client.Changes(ctx, req)
	if err != nil {
		return fault.FromGRPC(err)
	}
	var rows reading.Pieces
	for {
		resp, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return fault.New(fault.Unavailable, "node %s ended the subscription", fo.catalog().Name(string(node)))
		}
		if err != nil {
			return fault.FromGRPC(err)
		}
		c := change{tick: ids.Tick(resp.Tick)}
		if len(resp.Delta) > 0 {
			delta, whole, err := rows.Add(resp.Delta, resp.More)
			if err != nil {
				return err
			}
			if !whole {
				continue
			}
			if c.rows, err = record.UnmarshalDelta(delta, view.Columns); err != nil {
				return err
			}
		}
		if err := put(ctx, ch, c); err != nil {
			return err
		}
	}
}

// Serve answers another node's Changes.
func (fo *Follower) Serve(req *internalv1.ChangesRequest, stream internalv1.Query_ChangesServer) error {
	parts, err := fo.cfg.Partitions.Requested(req.Partitions)
	if err != nil {
		return err
	}
	return fo.changesHere(stream.Context(), req, parts, func(c change) error {
		if c.rows == nil {
			return stream.Send(&internalv1.ChangesResponse{Tick: uint64(c.tick)})
		}
		return reading.SendDelta(c.rows, func(piece []byte, more bool) error {
			return stream.Send(&internalv1.ChangesResponse{Tick: uint64(c.tick), Delta: piece, More: more})
		})
	})
}

// changesHere takes the changes of partitions whose primary is here, in tick order.
func (fo *Follower) changesHere(ctx context.Context, req *internalv1.ChangesRequest, parts []ids.PartitionID, take func(change) error) error {
	view, after, gap := ids.StreamID(req.View), ids.Tick(req.AfterTick), ids.Tick(req.Gap)
	if len(req.Columns) == 0 {
		return reading.NotServedYet(fo.cfg.Views.SubscribeEvery(ctx, view, parts, after, gap, func(tick ids.Tick, rows *record.Delta) error {
			last, replaced := fo.cfg.Catalog.LastReadable(view)
			if !replaced || tick <= last {
				after = tick
				return take(change{tick, rows})
			}
			// The subscriber must reach the view's last tick. A row that appears and expires before it would be in no difference.
			if after <= last {
				if err := take(change{tick: last}); err != nil {
					return err
				}
			}
			return reading.WasReplaced(fo.catalog().Views[view].GetName())
		}))
	}
	if err := cmp.Or(fo.awaitColumns(ctx, view, req.Columns), fo.checkStreamWidth(view, int(req.StreamPartitions))); err != nil {
		return err
	}
	checked := func(c change) error { // this node has closed the tick, so it has that tick's catalog
		if err := fo.checkStreamWidth(view, int(req.StreamPartitions)); err != nil {
			return err
		}
		return take(c)
	}
	g, ctx := errgroup.WithContext(ctx)
	var inputs []<-chan change
	input := func(read func(put func(change) error) error) {
		ch := make(chan change, changeQueue)
		inputs = append(inputs, ch)
		g.Go(fo.cfg.Scope.Guarded(func() error { return read(func(c change) error { return put(ctx, ch, c) }) }))
	}
	for _, p := range parts {
		if err := fo.logChanges(ctx, req, p, input); err != nil {
			return err
		}
	}
	g.Go(fo.cfg.Scope.Guarded(func() error { return merge(ctx, inputs, after, checked) }))
	return g.Wait()
}

// whileFresh returns a context that ends, with a TOO_STALE error as its cause, when this node has been cut off for longer
// than max_staleness: the subscriber should then use another node.
func (fo *Follower) whileFresh(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		look := time.NewTicker(max(fo.cfg.MaxStaleness/4, time.Millisecond))
		defer look.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-look.C:
				if err := fo.cfg.Catalog.Fresh(fo.cfg.MaxStaleness); err != nil {
					cancel(err)
					return
				}
			}
		}
	}()
	return ctx, func() {
		cancel(nil)
		<-done
	}
}

func (fo *Follower) progressInterval(to subscriber) time.Duration {
	if _, ok := to.(eager); ok {
		return 0
	}
	return fo.cfg.ProgressInterval
}
