package reading

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/plan"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql"
	"github.com/millrace/millrace/sql/syntax"
	"github.com/millrace/millrace/views"
)

// changeQueue is how many changes wait between a partition's or node's reader and the merge.
const changeQueue = 2

// change is a view's output delta at a tick, or the news that nothing more comes up to tick.
type change struct {
	tick ids.Tick
	rows *record.Delta // nil: done through tick
}

// subscriber gets whole ticks in order.
type subscriber interface {
	// Change hands over part of tick's net change; last says that it was the last part.
	Change(tick ids.Tick, rows *record.Delta, last bool) error
	// Progress says that nothing changed up to tick since the last call.
	Progress(tick ids.Tick) error
}

// widening is a subscriber that takes rows with more columns behind those that it was told, once the view has them.
type widening interface{ Widens() }

// narrowing is a subscriber that continues with its original columns when columns are added. Subscribers of views do so by default, but those of
// tables end.
type narrowing interface{ Narrows() }

// selective is a widening subscriber that uses only the first columns of a table, and continues whatever happens to the others.
type selective interface{ UsedColumns() int }

// eager is a subscriber that receives all progress, instead of one report in each SubscribeProgress.
type eager interface{ Eager() }

func (fo Follower) progressInterval(to subscriber) time.Duration {
	if _, ok := to.(eager); ok {
		return 0
	}
	return fo.n.cfg.SubscribeProgress
}

// patient is a subscriber of a view that needs changes only so often.
type patient interface{ Patience() time.Duration }

// Follower hands out changes as they come, of views and of logs: SUBSCRIBE, sinks and alerts' receivers follow through it.
type Follower struct{ n *reading }

// Subscribe sends the rows of a view as of a tick at or above minTick, then every tick's change, until ctx ends.
// With after set it sends the changes of later ticks only, with asOf the rows as of exactly that tick. When partitions move it goes on where it was.
func (fo Follower) Subscribe(ctx context.Context, view *sql.Object, after, asOf, minTick ids.Tick, to subscriber) error {
	leave, err := fo.n.readers.Enter(ctx)
	if err != nil {
		return err
	}
	defer leave()
	return fo.follow(ctx, view, view.Name, after, asOf, minTick, to)
}

// Follow is subscribe for the node's own purposes: it counts as no reader, for whose sake ticks would come often.
func (fo Follower) Follow(ctx context.Context, view *sql.Object, after, asOf, minTick ids.Tick, to subscriber) error {
	return fo.follow(ctx, view, "", after, asOf, minTick, to)
}

func (fo Follower) follow(ctx context.Context, view *sql.Object, name string, after, asOf, minTick ids.Tick, to subscriber) error {
	_, widens := to.(widening)
	_, narrows := to.(narrowing)
	narrows = narrows || !widens && view.Kind != syntax.ObjectTable
	var gap ids.Tick
	if p, ok := to.(patient); ok {
		gap = ids.Tick(p.Patience().Microseconds())
	}
	columns, every := view.Columns, fo.progressInterval(to)
	some, selects := to.(selective)
	if selects = selects && view.Kind == syntax.ObjectTable; selects {
		columns = columns[:some.UsedColumns()]
	}
	if to = (&scaledChanges{to, columns}); narrows {
		to = &narrowedChanges{to, columns}
	}
	ctx, cancel := fo.n.whileServing(ctx)
	defer cancel()
	ctx, release := fo.n.gateway.whileFresh(ctx)
	defer release()
	var told time.Time // zero: whoever goes on after a tick hears at once how far the view is
	if after == 0 {
		view = view.At(uint64(asOf))
		first, err := fo.n.SwapTick(ctx, view.ID)
		switch {
		case ctx.Err() != nil:
			return fo.ended(ctx, view)
		case err != nil:
			return err
		case asOf > 0 && asOf < first:
			return NotRetained(Input{Name: view.Name, AsOf: asOf}, first)
		}
		minTick = max(minTick, first)
		tick, err := fo.subscribeSnapshot(ctx, view, asOf, minTick, to)
		if err != nil && ctx.Err() != nil {
			return fo.ended(ctx, view)
		} else if err != nil {
			return err
		}
		after, told = tick, time.Now()
	} else if old, err := fo.NamedAt(ctx, view, after); err != nil {
		return err
	} else {
		if !extends(columns, old.Columns) && !(selects && extends(old.Columns, columns)) {
			return columnsChanged(old.Name)
		}
		view = old
	}
	out := &wholeTicks{to: to, columns: columns, widens: widens || narrows, selects: selects, name: name, done: after, every: every, told: told}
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
			next, serr := fo.successor(ctx, view)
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
func (fo Follower) ended(ctx context.Context, view *sql.Object) error {
	if fo.n.serving.Err() != nil {
		return Stopping()
	}
	if cause := context.Cause(ctx); fault.Retryable(cause) {
		return cause // cut off
	}
	return fault.Wrap(fault.KindOfContext(ctx), ctx.Err(), "subscription to %q ended", view.Name)
}

// subscribeSnapshot sends the view's rows as of one tick.
func (fo Follower) subscribeSnapshot(ctx context.Context, view *sql.Object, asOf, minTick ids.Tick, to subscriber) (ids.Tick, error) {
	wait, cancel := retry.WithinDeadline(ctx, fo.n.cfg.StatementTimeout)
	defer cancel()
	p := ScanAll(view)
	p.Stages[0].Ops[0].Scan.AsOf = uint64(asOf)
	l, err := fo.n.gateway.Readable(wait, InputsOf(p), minTick, fo.n.written(), fo.n.cfg.MaxStaleness)
	if err != nil {
		return 0, err
	}
	if asOf > 0 {
		l.Tick = asOf
	}
	err = fo.n.gateway.Query(ctx, p, l, func(d *record.Delta) error { return to.Change(l.Tick, d, false) })
	if err != nil {
		return 0, err
	}
	return l.Tick, to.Change(l.Tick, nil, true)
}

// ScanAll is the plan of SELECT * FROM view.
func ScanAll(view *sql.Object) *plan.Plan {
	columns := make([]string, len(view.Columns))
	for i, f := range view.Columns {
		columns[i] = f.Name
	}
	return &plan.Plan{
		Version: plan.AdHocVersion, Output: view.Columns,
		Stages: []plan.Stage{
			{
				Ops: []plan.Op{{Kind: plan.OpScan, Schema: view.Columns, Scan: &plan.Scan{
					Kind: plan.ScanView, Object: view.ID, Name: view.Name, Columns: columns}}},
				Exchange: &plan.Exchange{Gather: true},
			},
			{Ops: []plan.Op{{Kind: plan.OpInput, Schema: view.Columns, Input: &plan.Input{Stage: 0}}}},
		},
	}
}

// subscribeOnce merges the changes of all nodes until one breaks.
func (fo Follower) subscribeOnce(ctx context.Context, view *sql.Object, gap ids.Tick, out *wholeTicks) error {
	c := fo.n.catalog()
	if id := ids.StreamID(view.ID); c.Views[id] == nil && c.Streams[id] == nil {
		return fault.SQL(fault.NotFound, "42P01", "view %q was dropped", view.Name)
	}
	nodes := map[ids.NodeID][]ids.PartitionID{}
	for _, p := range c.State.Partitions {
		if p.Primary == "" {
			return fault.New(fault.Unavailable, "partition %d currently has no primary", p.Id)
		}
		nodes[ids.NodeID(p.Primary)] = append(nodes[ids.NodeID(p.Primary)], ids.PartitionID(p.Id))
	}
	nodes = within(c, nodes, view.ID)
	take := func(c change) error {
		if out.name != "" && c.rows == nil {
			if err := CheckNameNotTaken(fo.n.catalog(), out.name, view.ID); err != nil {
				return err
			}
		}
		if err := out.take(c); err != nil || c.rows != nil || view.Kind == syntax.ObjectStream {
			return err
		}
		if _, ready := fo.widerCopy(view, out.done); ready {
			return wasReplaced(view.Name)
		}
		return nil
	}
	if fo.n.runtime.HasSubTicks(ids.StreamID(view.ID)) {
		take = (&subTickMerger{next: take}).take
	}
	req := func(parts []ids.PartitionID) *internalv1.ChangesRequest {
		return &internalv1.ChangesRequest{
			View: view.ID, Partitions: partitionNumbers(parts), AfterTick: uint64(out.done), Gap: uint64(gap), Columns: logColumns(view),
			StreamPartitions: uint32(streamWidth(c, ids.StreamID(view.ID))), Positions: out.positions,
		}
	}
	if parts := nodes[fo.n.id]; len(nodes) == 1 && parts != nil { // nothing to merge
		return fo.n.guarded(func() error {
			return fo.changesHere(ctx, req(parts), parts, take)
		})()
	}
	g, ctx := errgroup.WithContext(ctx)
	var inputs []<-chan change
	for _, node := range slices.Sorted(maps.Keys(nodes)) {
		parts := nodes[node]
		ch, req := make(chan change, changeQueue), req(parts)
		inputs = append(inputs, ch)
		g.Go(fo.n.guarded(func() (err error) {
			if node == fo.n.id {
				err = fo.changesHere(ctx, req, parts, func(c change) error { return put(ctx, ch, c) })
			} else {
				err = fo.changesThere(ctx, node, view, req, ch)
			}
			if IsReplaced(err) { // the other nodes must still deliver their changes up to the swap
				close(ch)
				return nil
			}
			return err
		}))
	}
	g.Go(fo.n.guarded(func() error {
		if err := merge(ctx, inputs, out.done, take); !errors.Is(err, errInputEnded) {
			return err
		}
		return wasReplaced(view.Name)
	}))
	return g.Wait()
}

func put(ctx context.Context, ch chan<- change, c change) error {
	select {
	case ch <- c:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (fo Follower) changesThere(ctx context.Context, node ids.NodeID, view *sql.Object, req *internalv1.ChangesRequest, ch chan<- change) error {
	client, err := fo.n.gateway.QueryClient(node)
	if err != nil {
		return err
	}
	stream, err := client.Changes(ctx, req)
	if err != nil {
		return fault.FromGRPC(err)
	}
	var rows Pieces
	for {
		resp, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return fault.New(fault.Unavailable, "node %s ended the subscription", fo.n.catalog().Name(string(node)))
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
func (fo Follower) Serve(req *internalv1.ChangesRequest, stream internalv1.Query_ChangesServer) error {
	parts, err := fo.n.reads.partitionsOf(req.Partitions)
	if err != nil {
		return err
	}
	return fo.changesHere(stream.Context(), req, parts, func(c change) error {
		if c.rows == nil {
			return stream.Send(&internalv1.ChangesResponse{Tick: uint64(c.tick)})
		}
		return sendDelta(c.rows, func(piece []byte, more bool) error {
			return stream.Send(&internalv1.ChangesResponse{Tick: uint64(c.tick), Delta: piece, More: more})
		})
	})
}

// changesHere takes the changes of partitions whose primary is here, in tick order.
func (fo Follower) changesHere(ctx context.Context, req *internalv1.ChangesRequest, parts []ids.PartitionID, take func(change) error) error {
	view, after, gap := ids.StreamID(req.View), ids.Tick(req.AfterTick), ids.Tick(req.Gap)
	if len(req.Columns) == 0 {
		return notServedYet(fo.n.runtime.SubscribeEvery(ctx, view, parts, after, gap, func(tick ids.Tick, rows *record.Delta) error {
			last, replaced := fo.n.LastReadable(view)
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
			return wasReplaced(fo.n.catalog().Views[view].GetName())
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
		g.Go(fo.n.guarded(func() error { return read(func(c change) error { return put(ctx, ch, c) }) }))
	}
	for _, p := range parts {
		if err := fo.logChanges(ctx, req, p, input); err != nil {
			return err
		}
	}
	g.Go(fo.n.guarded(func() error { return merge(ctx, inputs, after, checked) }))
	return g.Wait()
}

// errInputEnded is the error of merge when the input that is furthest behind has been closed.
var errInputEnded = errors.New("an input has ended")

// merge brings the inputs' changes in the order of their ticks, then the news how far all of them are done. There is one at
// least, and each is in order. It reads only from the input that is furthest behind, so that the others wait in their bounded queues.
func merge(ctx context.Context, inputs []<-chan change, after ids.Tick, take func(change) error) error {
	done := make([]ids.Tick, len(inputs))
	for i := range done {
		done[i] = after
	}
	waiting := map[ids.Tick][]*record.Delta{}
	// Within a tick, the changes are ordered by input, so that a sink that resumes a commit reads them in the same order.
	origins := map[ids.Tick][]int{}
	told := after
	for {
		behind := 0
		for i := range done {
			if done[i] < done[behind] {
				behind = i
			}
		}
		if low := done[behind]; low > told {
			for _, t := range ticksUpTo(waiting, low) {
				for _, d := range waiting[t] {
					if err := take(change{t, d}); err != nil {
						return err
					}
				}
				delete(waiting, t)
				delete(origins, t)
			}
			if err := take(change{tick: low}); err != nil {
				return err
			}
			told = low
		}
		select {
		case c, open := <-inputs[behind]:
			if !open {
				return errInputEnded
			}
			if c.rows != nil {
				at, _ := slices.BinarySearch(origins[c.tick], behind+1)
				waiting[c.tick], origins[c.tick] = slices.Insert(waiting[c.tick], at, c.rows), slices.Insert(origins[c.tick], at, behind)
				done[behind] = max(done[behind], c.tick-1)
			} else {
				done[behind] = max(done[behind], c.tick)
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// notServedYet turns the view runtime's "no such view" into an error that is retried: the catalog alone says which views
// there are, and after a node's start or a statement elsewhere its runtime hears of one a moment after others ask for it.
func notServedYet(err error) error {
	var f *fault.Error
	if errors.As(err, &f) && f.Kind == fault.NotFound && f.GetReason() != views.ReasonTickNotRetained {
		return fault.Wrap(fault.NotPrimary, err, "the view is not available on this node yet")
	}
	return err
}

func ticksUpTo(waiting map[ids.Tick][]*record.Delta, low ids.Tick) []ids.Tick {
	var out []ids.Tick
	for t := range waiting {
		if t <= low {
			out = append(out, t)
		}
	}
	slices.Sort(out)
	return out
}

// wholeTicks holds a tick's parts back until the tick is complete.
type wholeTicks struct {
	name    string // by which the subscriber would resume; empty if it knows the ID
	selects bool   // see selective
	to      subscriber
	// columns are those that it was told. widens: it takes rows with more behind them, once the view has these.
	columns record.Schema
	widens  bool
	// positions says that the subscriber of a stream also receives the rows that IsPosition describes.
	positions bool

	done  ids.Tick // all up to here was sent
	tick  ids.Tick // of parts
	parts []*record.Delta
	every time.Duration
	told  time.Time // when something was sent last
}

func (w *wholeTicks) take(c change) error {
	if c.rows != nil {
		if len(w.parts) > 0 && c.tick != w.tick {
			if err := w.flush(); err != nil {
				return err
			}
		}
		w.tick = c.tick
		w.parts = append(w.parts, c.rows)
		return nil
	}
	if err := w.flush(); err != nil {
		return err
	}
	w.done = c.tick
	if time.Since(w.told) < w.every {
		return nil
	}
	w.told = time.Now()
	return w.to.Progress(c.tick)
}

func (w *wholeTicks) flush() error {
	for i, d := range w.parts {
		if err := w.to.Change(w.tick, d, i == len(w.parts)-1); err != nil {
			return err
		}
	}
	if len(w.parts) > 0 {
		w.done, w.told = w.tick, time.Now()
	}
	w.parts = w.parts[:0]
	return nil
}

// drop forgets the parts of a tick that was not complete; it comes again.
func (w *wholeTicks) drop() { w.parts = w.parts[:0] }

// Stopping is the error of a call that ended because the node stops.
func Stopping() error {
	return fault.New(fault.Unavailable, "this node is stopping; reconnect to another node").WithReason("NODE_STOPPING")
}
