package exchange

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/views/closedticks"
	"github.com/millrace/millrace/views/graph"
	"github.com/millrace/millrace/views/progress"
	"github.com/millrace/millrace/views/shuffle"
	"github.com/millrace/millrace/views/source"
)

type server struct {
	internalv1.UnimplementedExchangeServer
	x *Exchange
}

// sender is the sending side of one node's stream: its feeds' queues, which hold no more than the feeds' windows, and
// what it was told of closed ticks.
type sender struct {
	x      *Exchange
	stream internalv1.Exchange_PullServer
	wake   chan struct{} // buffered
	reads  atomic.Int64  // feeds of stages' outputs

	reports   atomic.Int32 // the ClosedReports that the reader asks for
	reportDue atomic.Bool  // closed ticks are to be sent even if there is nothing else
	held      atomic.Bool  // the holder knows that there is something to send

	// used only by run
	closed closedticks.Reporter
	few    record.Delta // see part.rows

	mu      sync.Mutex
	feeds   map[uint64]*outFeed
	outputs passing
	turn    []*outFeed // with something queued, in turn
	refused []*internalv1.Refused
	queued  int64 // bytes of steps since the last message
}

type outFeed struct {
	id     uint64
	reader *source.Reader
	queue  []outStep
	passed ids.Tick // of a stage's output: that the other node was told of
	owed   ids.Tick // and up to which it has to be; see passing
	due    bool
}

type outStep struct {
	st   *shuffle.Step
	cost int64
	rest []byte // of the first part's encoding, whose beginning was sent
}

// Pull implements internalv1.ExchangeServer.
func (s server) Pull(stream internalv1.Exchange_PullServer) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	h := first.Hello
	switch {
	case h == nil || h.Version != protocolVersion:
		return fault.New(fault.Unsupported, "exchange: protocol version %d is not supported; this node uses version %d", h.GetVersion(), protocolVersion)
	case s.x.deps.Node.ClusterID() == "":
		return fault.New(fault.Unavailable, "exchange: this node has not received the cluster state yet")
	case h.ClusterId != s.x.deps.Node.ClusterID():
		return fault.New(fault.Conflict, "exchange: node %s belongs to cluster %q, but this node belongs to %q", h.Node, h.ClusterId, s.x.deps.Node.ClusterID())
	}
	o := &sender{
		x: s.x, stream: stream, wake: make(chan struct{}, 1), feeds: map[uint64]*outFeed{},
		outputs: passing{x: s.x},
	}
	ctx, cancel := context.WithCancelCause(stream.Context())
	defer cancel(nil)
	if !s.x.addSender(o) {
		return fault.New(fault.Unavailable, "exchange: this node is stopping")
	}
	defer o.close()
	o.reportDue.Store(true)
	o.apply(first)
	go func() { // ends with the stream, soon after this method
		for {
			req, err := stream.Recv()
			if err != nil {
				cancel(err)
				return
			}
			o.apply(req)
		}
	}()
	return o.run(ctx)
}

// run sends until the stream or the exchange ends.
func (o *sender) run(ctx context.Context) error {
	for {
		for {
			resp := o.next()
			if resp == nil {
				break
			}
			if err := o.stream.Send(resp); err != nil {
				return err
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-o.x.ctx.Done():
			return fault.New(fault.Unavailable, "exchange: this node is stopping")
		case <-o.wake:
		}
	}
}

func (o *sender) signal() {
	select {
	case o.wake <- struct{}{}:
	default:
	}
}

// close takes the stream's readers away from their sources.
func (o *sender) close() {
	o.x.removeSender(o)
	o.mu.Lock()
	feeds := o.feeds
	o.feeds = nil
	o.setReports(reportsDirect)
	o.mu.Unlock()
	for _, f := range feeds {
		f.reader.Detach()
	}
}

func (o *sender) wantedReports() internalv1.ClosedReports {
	return internalv1.ClosedReports(o.reports.Load())
}

// setReports records which reports the reader asks for. Called with mu held.
func (o *sender) setReports(reports internalv1.ClosedReports) {
	if o.wantedReports() == reportsRelayed {
		o.x.holder.relays.Add(-1)
	}
	if o.reports.Store(int32(reports)); reports == reportsRelayed {
		o.x.holder.relays.Add(1)
	}
}

func (o *sender) apply(req *internalv1.PullRequest) {
	if req.Reports != 0 {
		o.mu.Lock()
		if o.feeds != nil { // else the stream has ended
			o.setReports(req.Reports)
		}
		o.mu.Unlock()
		o.reportDue.Store(true)
		o.signal()
	}
	for _, id := range req.Detach {
		o.mu.Lock()
		f := o.forget(id)
		o.mu.Unlock()
		if f != nil {
			f.reader.Detach()
		}
	}
	for _, a := range req.Attach {
		if err := o.attach(a); err != nil {
			o.refuse(a.Feed, source.Refusal{Reason: err.Error()})
		}
	}
	if len(req.Attach) > 0 && o.reads.Load() > 0 {
		o.signal() // what they read may be complete already
	}
	for _, c := range req.Credit {
		if f := o.feed(c.Feed); f != nil {
			f.reader.Release(int64(min(c.Bytes, uint64(max(f.reader.Outstanding(), 0)))))
		}
	}
	for _, id := range req.Watched {
		o.x.deps.Node.Watch(ids.StreamID(id))
	}
	for _, d := range req.Durable {
		if f := o.feed(d.Feed); f != nil {
			f.reader.SetDurable(ids.Offset(d.Offset))
		}
	}
}

func (o *sender) feed(id uint64) *outFeed {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.feeds[id]
}

// forget takes a feed out. Called with mu held.
func (o *sender) forget(id uint64) *outFeed {
	f := o.feeds[id]
	if f != nil && f.reader.Source().Upstream() != nil {
		o.reads.Add(-1)
		o.outputs.remove(f)
	}
	delete(o.feeds, id)
	return f
}

func (o *sender) refuse(id uint64, why source.Refusal) {
	m := &internalv1.Refused{Feed: id, Reason: why.Reason}
	if why.Truncation != nil {
		m.Gone = &internalv1.Gone{Start: uint64(why.Truncation.Start), Recomputed: why.Truncation.Recomputable}
	}
	o.mu.Lock()
	o.forget(id)
	o.refused = append(o.refused, m)
	o.mu.Unlock()
	o.signal()
}

// maxWindow bounds what a target may have under way, in bytes. It isn't this node's own limit: a target with a larger window gives credit
// back only once half of it is used, and would wait for ever for a source that stops before.
const maxWindow = 1 << 30

// errRestarted rejects a feed between two incarnations of a view. Its reader would count the rows of both backfills.
func errRestarted(v *graph.View) error {
	return fault.New(fault.Stale, "exchange: view %q has been restarted, and one of the nodes has not applied that yet", v.Name)
}

func (o *sender) attach(a *internalv1.Attach) error {
	s, err := o.x.deps.Node.Source(ids.StreamID(a.View), int(a.SourceIndex), ids.PartitionID(a.Source), ids.Epoch(a.Epoch))
	if err != nil {
		return err
	}
	if a.CreatedTick != 0 && ids.Tick(a.CreatedTick) != s.Plan().View.Created {
		return errRestarted(s.Plan().View)
	}
	if int(a.Consumer) >= len(s.Plan().Consumers) {
		return fault.New(fault.Invalid, "exchange: invalid reader %d for a source of view %q, which has %d readers", a.Consumer, s.Plan().View.Name, len(s.Plan().Consumers))
	}
	if a.InputView != s.Plan().SwitchedInput() {
		return fault.New(fault.Stale, "exchange: an input of view %q has been widened, and one of the nodes has not applied that yet", s.Plan().View.Name)
	}
	targets := make([]ids.Slot, len(a.Targets))
	for i, t := range a.Targets {
		if int(t) >= s.Plan().View.Partitions {
			return fault.New(fault.Invalid, "exchange: invalid partition %d of %d", t, s.Plan().View.Partitions)
		}
		targets[i] = ids.Slot(t)
	}
	req := source.Request{
		Consumer: int(a.Consumer), Targets: targets, TimesOnly: a.MarksOnly, Position: progress.PositionOf(a.Position),
		Window: int64(min(a.Window, maxWindow)), Durable: ids.Offset(a.Durable), LastResort: a.LastResort, Swapped: a.Swapped,
	}
	for _, x := range a.Stops {
		req.Stops = append(req.Stops, ids.Offset(x))
	}
	f := &outFeed{id: a.Feed}
	f.reader = s.NewReader(req, func(st *shuffle.Step, cost int64) { o.enqueue(f, outStep{st: st, cost: cost}) }, func(why source.Refusal) { o.refuse(f.id, why) })
	o.mu.Lock()
	if o.feeds == nil {
		o.mu.Unlock()
		return fault.New(fault.Unavailable, "exchange: the stream has ended")
	}
	old := o.forget(f.id)
	o.feeds[f.id] = f
	if s.Upstream() != nil {
		o.reads.Add(1)
		o.outputs.add(f)
	}
	o.mu.Unlock()
	if old != nil { // its reader would outlive the stream
		old.reader.Detach()
	}
	if err := f.reader.Attach(); err != nil {
		o.mu.Lock()
		o.forget(f.id)
		o.mu.Unlock()
		return err
	}
	return nil
}

func (o *sender) enqueue(f *outFeed, s outStep) {
	o.mu.Lock()
	if o.feeds[f.id] == f {
		f.queue = append(f.queue, s)
		if len(f.queue) == 1 {
			o.turn = append(o.turn, f)
		}
		o.queued += s.cost
	}
	full := o.queued >= gatherBytes
	o.mu.Unlock()
	if full || s.st.Partial { // the rest of a tick may need the credit for this part
		o.signal()
	} else {
		o.x.holder.steps(o)
	}
}

// gatherBytes is about how much goes into one message, in bytes, when there are many small steps.
const gatherBytes = 64 << 10

// next returns the next message: closed ticks, and some steps, one of each feed in turn; nil when there is nothing.
func (o *sender) next() *internalv1.PullResponse {
	resp := &internalv1.PullResponse{}
	o.mu.Lock()
	resp.Refused, o.refused, o.queued = o.refused, nil, 0
	o.mu.Unlock()
	for size := 0; size < gatherBytes; {
		f, s, ok := o.pop()
		if !ok {
			break
		}
		m, n := o.message(f, s)
		resp.Steps = append(resp.Steps, m)
		size += n
	}
	if o.reads.Load() > 0 {
		o.mu.Lock()
		resp.Passed = o.outputs.news()
		o.mu.Unlock()
	}
	empty := len(resp.Steps)+len(resp.Refused)+len(resp.Passed) == 0
	if o.reportDue.Swap(false) || !empty {
		resp.Closed = o.closed.Next(o.x.deps.Closed, o.wantedReports(), o.x.deps.Node.Primaries())
	}
	if empty && len(resp.Closed) == 0 {
		return nil
	}
	return resp
}

// pop takes the next step, of each feed in turn.
func (o *sender) pop() (f *outFeed, s outStep, ok bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for len(o.turn) > 0 {
		f = o.turn[0]
		if o.turn = o.turn[1:]; len(o.turn) == 0 {
			o.turn = nil
		}
		if o.feeds[f.id] != f {
			continue
		}
		s = f.queue[0]
		f.queue[0] = outStep{}
		if f.queue = f.queue[1:]; len(f.queue) > 0 {
			o.turn = append(o.turn, f)
		}
		return f, s, true
	}
	return nil, outStep{}, false
}

// message encodes a step and returns about how large it is; the rest of a large one goes back to the front of the queue.
func (o *sender) message(f *outFeed, s outStep) (*internalv1.Step, int) {
	st := s.st
	m := &internalv1.Step{
		Feed: f.id, Tick: uint64(st.Tick), Part: st.Partial, Through: uint64(st.Through), Position: st.Position.Proto(),
		Late: st.Counts.Late, Errors: st.Counts.Errors, LastError: st.Counts.LastError, Bytes: s.cost,
	}
	size := 0
	for i := range st.Parts {
		p := &st.Parts[i]
		if size > 0 && size+int(p.Bytes) > messageBytes && !p.SameRows(&st.Parts[i-1]) {
			rest := *st
			rest.Parts = st.Parts[i:]
			m.More = true
			o.putBack(f, outStep{st: &rest, cost: s.cost})
			break
		}
		if i > 0 && size > 0 && p.SameRows(&st.Parts[i-1]) {
			last := m.Parts[len(m.Parts)-1]
			last.Also = append(last.Also, uint32(p.Target))
			continue
		}
		raw := s.rest
		if s.rest = nil; raw == nil {
			d := p.Rows(&o.few)
			raw = record.MarshalDelta(make([]byte, 0, record.EncodedBytes(d)), d)
		}
		piece := &internalv1.Part{Target: uint32(p.Target), Delta: raw, Bytes: p.Bytes}
		m.Parts = append(m.Parts, piece)
		if len(raw) > messageBytes { // one target's rows, and maybe a single row
			piece.Delta, m.More = raw[:messageBytes], true
			rest := *st
			rest.Parts = st.Parts[i:]
			o.putBack(f, outStep{st: &rest, cost: s.cost, rest: raw[messageBytes:]})
			size += messageBytes
			break
		}
		size += len(raw)
	}
	return m, size + progress.StepBytes
}

// putBack makes s the feed's next step, and the feed the next in turn, so that pieces come one after the other.
func (o *sender) putBack(f *outFeed, s outStep) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(f.queue) == 0 {
		o.turn = append(o.turn, f)
	}
	f.queue = append([]outStep{s}, f.queue...)
}
