package exchange

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/views/progress"
	"github.com/millrace/millrace/views/shuffle"
	"github.com/millrace/millrace/views/source"
)

const (
	protocolVersion = 2
	// messageBytes is about the most that a message of the exchange has, whatever a step has: far below what nodes take.
	messageBytes = 1 << 20
	// attachBytes is the same of the feeds that are asked for.
	attachBytes = 1 << 20
)

// receiver reads from another node: one stream carries the feeds of all groups and the ticks that the node has closed.
// When the stream breaks it is made again, after a pause, with new feeds at the positions reached.
type receiver struct {
	x    *Exchange
	node ids.NodeID
	stop context.CancelFunc
	wake chan struct{} // buffered: something is to be sent

	mu     sync.Mutex
	feeds  map[uint64]*Feed // wanted; by id
	lastID uint64
	up     bool // a stream is open
	attach []*Feed
	detach []uint64
	owing  []*Feed // with credit to send
	dur    []*internalv1.Durable
	watch  []uint64 // views
	again  []*Feed  // refused for now; attached anew after a pause
	moving int      // feeds being opened anew, which are in no list meanwhile
	pause  time.Duration

	reports, asked internalv1.ClosedReports // wanted, and in effect on the stream

	alarm *time.Timer
}

func newReceiver(x *Exchange, node ids.NodeID) *receiver {
	ctx, stop := context.WithCancel(x.ctx)
	l := &receiver{x: x, node: node, stop: stop, wake: make(chan struct{}, 1), feeds: map[uint64]*Feed{}, reports: reportsDirect}
	x.deps.Go(func() { l.run(ctx) })
	return l
}

func (l *receiver) signal() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// add asks for a feed.
func (l *receiver) add(f *Feed) {
	l.mu.Lock()
	if f.closed.Load() {
		l.mu.Unlock()
		return
	}
	l.lastID++
	f.id = l.lastID
	l.feeds[f.id] = f
	if l.up {
		l.attach = append(l.attach, f)
	}
	l.mu.Unlock()
	l.signal()
}

// remove gives a feed up.
func (l *receiver) remove(f *Feed) {
	f.closed.Store(true)
	l.mu.Lock()
	delete(l.feeds, f.id)
	if l.up {
		l.detach = append(l.detach, f.id)
	}
	l.mu.Unlock()
	l.signal()
}

// poke says that a feed owes credit.
func (l *receiver) poke(f *Feed) {
	l.mu.Lock()
	if !l.up || l.feeds[f.id] != f {
		l.mu.Unlock()
		return
	}
	l.owing = append(l.owing, f)
	l.mu.Unlock()
	l.signal()
}

// durable says that a feed's targets need nothing below offset again.
func (l *receiver) durable(f *Feed, offset ids.Offset) {
	l.mu.Lock()
	if l.up && l.feeds[f.id] == f {
		l.dur = append(l.dur, &internalv1.Durable{Feed: f.id, Offset: uint64(offset)})
	}
	l.mu.Unlock()
	l.signal()
}

// watched says that somebody watches a view here.
func (l *receiver) watched(view ids.StreamID) {
	l.mu.Lock()
	if l.up && !slices.Contains(l.watch, uint64(view)) {
		l.watch = append(l.watch, uint64(view))
	}
	l.mu.Unlock()
	l.signal()
}

// askFor selects the reports of closed ticks.
func (l *receiver) askFor(reports internalv1.ClosedReports) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if reports != l.reports {
		l.reports = reports
		l.signal()
	}
}

// idle tells whether nobody wants anything of the node. A feed that is on its way to being opened anew is still wanted:
// a receiver that was stopped under it would leave its group without a source for ever.
func (l *receiver) idle() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.feeds)+len(l.again)+l.moving == 0
}

func (l *receiver) run(ctx context.Context) {
	backoff := l.x.deps.Backoff
	for ctx.Err() == nil {
		began := time.Now()
		err := l.session(ctx)
		l.down()
		if ctx.Err() != nil {
			return
		}
		if time.Since(began) > l.x.deps.Backoff.Max {
			backoff.Reset()
		}
		pause := backoff.Next()
		l.x.deps.Logger.Debug("data exchange with a node failed; retrying", "node", l.node, "error", err, "pause", pause)
		_ = retry.Pause(ctx, pause) // the loop checks ctx
	}
}

// session opens a stream and works it until it breaks.
func (l *receiver) session(ctx context.Context) error {
	conn, err := l.x.deps.Conn(l.node)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := internalv1.NewExchangeClient(conn).Pull(ctx)
	if err != nil {
		return fault.FromGRPC(err)
	}
	hello := &internalv1.Hello{Version: protocolVersion, Node: string(l.x.deps.Self), ClusterId: l.x.deps.Node.ClusterID(), InfersSilence: true}
	if err := stream.Send(&internalv1.PullRequest{Hello: hello}); err != nil {
		return fault.FromGRPC(err)
	}
	l.renew()
	received := make(chan error, 1)
	go func() {
		err := l.receive(stream)
		cancel()
		received <- err
	}()
	err = l.send(ctx, stream)
	cancel()
	if e := <-received; e != nil {
		err = e
	}
	return fault.FromGRPC(err)
}

// renew replaces every wanted feed by one at the position that its group has reached, to be attached.
func (l *receiver) renew() {
	l.mu.Lock()
	old := slices.Collect(maps.Values(l.feeds))
	l.feeds = map[uint64]*Feed{}
	l.moving += len(old)
	l.up, l.asked = true, reportsDirect
	l.mu.Unlock()
	l.reopen(old)
}

// reopen replaces feeds that are counted as moving, but for those that were given up meanwhile.
func (l *receiver) reopen(feeds []*Feed) {
	for _, f := range feeds {
		if !f.closed.Swap(true) {
			if n := f.consumer.Reopen(f); n != nil {
				l.add(n)
			}
		}
		l.mu.Lock()
		l.moving--
		l.mu.Unlock()
	}
}

func (l *receiver) down() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.up = false
	l.attach, l.detach, l.owing, l.dur, l.watch = nil, nil, nil, nil, nil
	for _, f := range l.again {
		l.feeds[f.id] = f
	}
	l.again = nil
	if l.alarm != nil {
		l.alarm.Stop()
		l.alarm = nil
	}
}

// send sends what is wanted until the stream breaks.
func (l *receiver) send(ctx context.Context, stream internalv1.Exchange_PullClient) error {
	for {
		if req := l.request(); req != nil {
			if err := stream.Send(req); err != nil {
				return err
			}
			continue
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-l.wake:
		}
	}
}

func (l *receiver) request() *internalv1.PullRequest {
	req := &internalv1.PullRequest{}
	l.mu.Lock()
	if l.reports != l.asked {
		req.Reports, l.asked = l.reports, l.reports
	}
	size := 0
	for len(l.attach) > 0 && size < attachBytes {
		f := l.attach[0]
		l.attach = l.attach[1:]
		if !f.closed.Load() {
			req.Attach = append(req.Attach, attachOf(f))
			size += attachLeast + 5*len(f.Request.Targets) + 10*len(f.Request.Stops)
		}
	}
	if len(l.attach) > 0 { // all else may be about feeds that are yet to be attached
		l.mu.Unlock()
		return req
	}
	owing := l.owing
	req.Detach, req.Durable, req.Watched = l.detach, l.dur, l.watch
	l.attach, l.detach, l.owing, l.dur, l.watch = nil, nil, nil, nil, nil
	l.mu.Unlock()
	for _, f := range owing {
		if n := f.owed.Swap(0); n > 0 {
			req.Credit = append(req.Credit, &internalv1.Credit{Feed: f.id, Bytes: uint64(n)})
		}
	}
	if len(req.Attach)+len(req.Detach)+len(req.Credit)+len(req.Durable)+len(req.Watched) == 0 && req.Reports == 0 {
		return nil
	}
	return req
}

// attachLeast is about what an Attach takes besides its lists, in bytes.
const attachLeast = 128

func attachOf(f *Feed) *internalv1.Attach {
	a := &internalv1.Attach{
		Feed: f.id, View: uint64(f.Input.Source.View.ID), Source: uint32(f.Partition), Epoch: uint64(f.From.epoch), Position: f.Request.Position.Proto(),
		Window: uint64(f.Request.Window), Durable: uint64(f.Request.Durable),
		SourceIndex: uint32(f.Input.Source.Index), Consumer: uint32(f.Request.Consumer), MarksOnly: f.Request.TimesOnly,
		LastResort: f.Request.LastResort, Swapped: f.Request.Swapped,
		InputView: f.Input.Source.SwitchedInput(), CreatedTick: uint64(f.Input.Source.View.Created),
	}
	for _, t := range f.Request.Targets {
		a.Targets = append(a.Targets, uint32(t))
	}
	for _, o := range f.Request.Stops {
		a.Stops = append(a.Stops, uint64(o))
	}
	return a
}

// receive takes what the other node sends. The steps of a feed that come in several messages are put together first.
func (l *receiver) receive(stream internalv1.Exchange_PullClient) error {
	pieces := map[uint64]*internalv1.Step{}
	for {
		resp, err := stream.Recv()
		if err != nil {
			return err
		}
		if err := l.closed(resp.Closed); err != nil {
			return err
		}
		for _, s := range resp.Steps {
			if old := pieces[s.Feed]; old != nil {
				s.Parts = joinParts(old.Parts, s.Parts)
			}
			if s.More {
				pieces[s.Feed] = s
				continue
			}
			delete(pieces, s.Feed)
			l.mu.Lock()
			f := l.feeds[s.Feed]
			l.pause = 0
			l.mu.Unlock()
			if f == nil {
				continue
			}
			st, err := stepOf(s, f.Input.Source.View.Partitions)
			if err != nil {
				return err
			}
			f.consumer.Receive(f, st, s.Bytes)
		}
		for _, p := range resp.Passed {
			l.passed(p)
		}
		for _, r := range resp.Refused {
			l.refused(r)
		}
	}
}

// closed applies the other node's reports of closed ticks.
func (l *receiver) closed(reports []*internalv1.Closed) error {
	if len(reports) == 0 {
		return nil
	}
	for _, c := range reports {
		partitions, err := l.x.deps.Closed.ApplyReport(c)
		if err != nil {
			return err
		}
		l.x.router.heard(l.node, ids.Tick(c.Tick), partitions)
	}
	l.x.holder.closedThere()
	l.x.deps.OnClosed()
	return nil
}

// joinParts puts the parts of a step's next message behind those that came before, whose last one may go on in it: a target
// comes once in a step.
func joinParts(old, more []*internalv1.Part) []*internalv1.Part {
	if n := len(old); n > 0 && len(more) > 0 && old[n-1].Target == more[0].Target {
		last, next := old[n-1], more[0]
		last.Delta, last.Also = append(last.Delta, next.Delta...), next.Also
		more = more[1:]
	}
	return append(old, more...)
}

// passed takes the news of how far the outputs of the other node's stages are.
func (l *receiver) passed(p *internalv1.Passed) {
	feeds := make([]*Feed, 0, len(p.Feeds))
	l.mu.Lock()
	for _, id := range p.Feeds {
		if f := l.feeds[id]; f != nil {
			feeds = append(feeds, f)
		}
	}
	l.mu.Unlock()
	for _, f := range feeds {
		f.consumer.Passed(f, ids.Tick(p.Tick))
	}
	l.x.deps.OnPassed()
}

// refused retries a rejected feed after a delay. The source's node may not have applied the current cluster state yet, or may be about to
// reload a failed view.
func (l *receiver) refused(r *internalv1.Refused) {
	l.mu.Lock()
	f := l.feeds[r.Feed]
	if f != nil && r.Gone != nil {
		delete(l.feeds, r.Feed)
		l.mu.Unlock()
		f.consumer.Truncated(f, r.Reason, source.Truncation{Start: ids.Offset(r.Gone.Start), Recomputable: r.Gone.Recomputed})
		return
	}
	defer l.mu.Unlock()
	if f == nil {
		return
	}
	delete(l.feeds, r.Feed)
	l.again = append(l.again, f)
	if l.alarm == nil {
		l.pause = l.x.deps.Backoff.After(l.pause)
		l.alarm = time.AfterFunc(l.pause, l.retry)
	}
}

func (l *receiver) retry() {
	l.mu.Lock()
	again := l.again
	l.again, l.alarm = nil, nil
	l.moving += len(again)
	l.mu.Unlock()
	l.reopen(again)
}

func stepOf(m *internalv1.Step, partitions int) (*shuffle.Step, error) {
	st := &shuffle.Step{
		Tick: ids.Tick(m.Tick), Partial: m.Part, Through: ids.Tick(m.Through), Position: progress.PositionOf(m.Position),
		Counts: dataflow.Counts{Late: m.Late, Errors: m.Errors, LastError: m.LastError},
		Parts:  make([]shuffle.Part, 0, len(m.Parts)),
	}
	for _, p := range m.Parts {
		for i := -1; i < len(p.Also); i++ {
			target := p.Target
			if i >= 0 {
				target = p.Also[i]
			}
			if int(target) >= partitions || p.Delta == nil {
				return nil, fault.New(fault.Corrupted, "exchange: received rows for invalid partition %d of %d", target, partitions)
			}
			st.Parts = append(st.Parts, shuffle.EncodedPart(ids.Slot(target), p.Delta, p.Bytes))
		}
	}
	return st, nil
}
