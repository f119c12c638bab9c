package shipping

import (
	"context"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// protocolVersion is the version of the protocol between the two sides.
const protocolVersion = 1

// link sends shards to another node. When its stream breaks it is made again, after a pause, and each shard goes on
// from what the other node says that it has.
type link struct {
	s    *Shipper
	node ids.NodeID
	stop context.CancelFunc
	wake chan struct{} // buffered

	mu      sync.Mutex
	wanted  map[Key]wantedShard
	renewed bool                       // wanted is new
	news    map[Key]struct{}           // of wanted
	recopy  map[Key]struct{}           // of wanted: the replica's state is wrong
	inbox   []*internalv1.ShipResponse // bounded by what was sent and not yet answered
	replica map[Key]*shipped
}

type wantedShard struct {
	shard *shard
	epoch ids.Epoch
}

// shipped is what is known of a replica's copy of a shard.
type shipped struct {
	follows  bool      // it has all that was sent, and only what is flushed next is missing
	tick     ids.Tick  // it has the state at this tick
	asked    bool      // base is known
	base     ids.Tick  // what it has up to here isn't by this primary, whose positions may be others
	durable  ids.Tick  // above base: the state at this tick survives a crash of it; 0: none
	advanced time.Time // when durable last rose
	hopeless bool      // it hasn't for long
	copied   int64     // bytes sent of the copy under way, or of the last one

	// These fields describe the shard since it was last opened; see copies.go.
	synced   ids.Tick  // the replica's state at this tick survives a crash, whichever primary sent it
	copiedAt ids.Tick  // the tick of its last full copy
	outpaced bool      // the view has changed faster than a copy could be sent
	lacking  time.Time // since when the status has shown it without a durable copy
}

func newLink(s *Shipper, node ids.NodeID) *link {
	ctx, stop := context.WithCancel(s.ctx)
	l := &link{s: s, node: node, stop: stop, wake: make(chan struct{}, 1), replica: map[Key]*shipped{}}
	s.deps.Go(func() { l.run(ctx) })
	return l
}

func (l *link) signal() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// want says which shards the node is to get.
func (l *link) want(shards map[Key]wantedShard) {
	l.mu.Lock()
	l.wanted, l.renewed = shards, true
	for k := range l.replica {
		if _, ok := shards[k]; !ok {
			delete(l.replica, k)
		}
	}
	for k := range shards {
		if l.replica[k] == nil {
			l.replica[k] = &shipped{advanced: time.Now()}
		}
	}
	l.mu.Unlock()
	l.signal()
}

// hot says that a shard has something new.
func (l *link) hot(k Key) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, ok := l.wanted[k]; !ok {
		return
	}
	if l.news == nil {
		l.news = map[Key]struct{}{}
	}
	l.news[k] = struct{}{}
	l.signal()
}

// note changes what is known of a replica's copy.
func (l *link) note(k Key, fn func(*shipped)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if r := l.replica[k]; r != nil {
		fn(r)
	}
}

func (l *link) run(ctx context.Context) {
	backoff := l.s.deps.Backoff
	for ctx.Err() == nil {
		began := time.Now()
		err := l.session(ctx)
		l.mu.Lock()
		l.inbox, l.news = nil, nil
		for _, r := range l.replica {
			r.follows = false
		}
		l.mu.Unlock()
		if time.Since(began) > l.s.deps.Backoff.Max {
			backoff.Reset()
		}
		pause := backoff.Next()
		l.s.deps.Logger.Debug("view state replication to a node failed; retrying", "node", l.node, "error", err, "pause", pause)
		_ = retry.Pause(ctx, pause) // the loop checks ctx
	}
}

func (l *link) hello() *internalv1.ShipHello {
	return &internalv1.ShipHello{Version: protocolVersion, From: string(l.s.deps.Self), To: string(l.node), ClusterId: l.s.deps.Node.ClusterID()}
}

// session opens a stream and sends on it until it breaks.
func (l *link) session(ctx context.Context) error {
	conn, err := l.s.deps.Conn(l.node)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := internalv1.NewShippingClient(conn).Ship(ctx)
	if err != nil {
		return fault.FromGRPC(err)
	}
	if err := stream.Send(&internalv1.ShipRequest{Hello: l.hello()}); err != nil {
		return fault.FromGRPC(err)
	}
	received := make(chan error, 1)
	go func() {
		err := l.receive(stream)
		cancel()
		received <- err
	}()
	out := &session{
		link: l, s: l.s, stream: stream, outs: map[Key]*outShard{}, byID: map[uint64]*outShard{}, noticed: time.Now(),
	}
	l.mu.Lock()
	l.renewed = true // the new session knows of no shard yet
	l.mu.Unlock()
	err = out.run(ctx)
	cancel()
	for _, sent := range out.outs {
		sent.endCopy()
	}
	if e := <-received; e != nil {
		err = e
	}
	return fault.FromGRPC(err)
}

func (l *link) receive(stream internalv1.Shipping_ShipClient) error {
	for {
		resp, err := stream.Recv()
		if err != nil {
			return err
		}
		l.mu.Lock()
		l.inbox = append(l.inbox, resp)
		l.mu.Unlock()
		l.signal()
	}
}
