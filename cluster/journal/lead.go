package journal

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

const (
	maxQueued = 64 << 20  // bytes of entries that wait to be appended, per partition
	maxAlive  = 256 << 20 // bytes of all keys and values that are alive, per partition
)

// Lead is this node's time as the primary of a partition, from when its log was read until another node takes over.
type Lead struct {
	j        *Journal
	id       ids.PartitionID
	stream   ids.StreamID
	counts   []int  // the partition counts that the cluster has had, up to width
	width    int    // the number of partitions to which names are hashed
	since    uint64 // see Since
	epoch    ids.Epoch
	ctx      context.Context
	stop     context.CancelFunc
	finished chan struct{} // closed when it will write no more
	sections map[byte]*section
	splits   sync.WaitGroup
	alive    atomic.Int64 // bytes of log.alive

	truncated ids.Tick      // see TruncatedAt
	followed  atomic.Uint64 // the partition's epoch in the last cluster state that the journal has seen

	mu     sync.Mutex
	queue  []*request
	queued int64
	over   bool
	wake   chan struct{}

	log log // only for run
}

// request is one Append that waits.
type request struct {
	entries []Entry
	bytes   int64
	done    func(error)
	refused error // it isn't appended: only answered, in its turn
}

func newLead(ctx context.Context, j *Journal, p ids.PartitionID, stream ids.StreamID, counts []int, width int) *Lead {
	l := &Lead{
		j: j, id: p, stream: stream, counts: slices.DeleteFunc(counts, func(n int) bool { return n > width }), width: width,
		sections: map[byte]*section{}, wake: make(chan struct{}, 1), finished: make(chan struct{}),
	}
	l.ctx, l.stop = context.WithCancel(ctx)
	l.log.lead, l.log.alive = l, map[string][]byte{}
	for _, k := range j.cfg.Kinds {
		l.sections[k.Prefix] = &section{lead: l, kind: k, state: k.Open(l), adoptions: make(chan adoption), adopted: make(chan struct{})}
	}
	return l
}

// Since returns the index of the cluster state with which the lead began.
func (l *Lead) Since() uint64 { return l.since }

// Partition is the partition that is led.
func (l *Lead) Partition() ids.PartitionID { return l.id }

// Epoch is known from State.Loaded on, and no earlier coordinator of a kind's keys had a higher one. It counts from the partition's epoch when its
// log was read. The cluster state with which the lead began would not do, because a node that starts goes through old ones.
func (l *Lead) Epoch(kind byte) ids.Epoch {
	return ids.Epoch(l.sections[kind].inherited.GetEpoch()) + l.epoch
}

// TruncatedAt returns a tick that is not below that of any entry of a kind that a snapshot had removed when the log was read, or that
// another partition has not handed over. It is 0 if there is none, and is known from State.Loaded on.
func (l *Lead) TruncatedAt(kind byte) ids.Tick {
	return max(l.truncated, ids.Tick(l.sections[kind].inherited.GetTick()))
}

// outdated reports whether another node leads the partition, or may have led it in an epoch that the journal has not seen. The lead would lack
// that node's entries, and partitions would reject its markers.
func (l *Lead) outdated(p *internalv1.PartitionConfig) bool {
	return p.Primary != string(l.j.cfg.Self) || p.Epoch > l.followed.Load()+1
}

// State returns the state of a kind of coordinator, as its Kind.Open made it.
func (l *Lead) State(prefix byte) State { return l.sections[prefix].state }

// Done is closed when the lead is over.
func (l *Lead) Done() <-chan struct{} { return l.ctx.Done() }

// Append makes entries durable, all of them or none, behind those of earlier calls, and then calls done, once, from another goroutine; no two
// of a lead's at once. It doesn't block, and may be called with locks held that done takes. The entries must not change afterwards.
//
// done gets NotPrimary (ReasonMoved) when the lead ended before it was known whether they are there: the next coordinator finds them or not.
// Exhausted and TooLarge say that they aren't.
func (l *Lead) Append(entries []Entry, done func(error)) {
	r := &request{entries: entries, done: done}
	grows := false
	for _, e := range entries {
		r.bytes += int64(len(e.Key) + len(e.Value))
		grows = grows || len(e.Value) > 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.over:
		go done(moved())
		return
	case l.queued+r.bytes > maxQueued && l.queued > 0:
		r.refused = fault.New(fault.Exhausted, "partition %d: %d bytes of coordinator state are waiting to be written; retry", l.id, l.queued).WithRetryAfter(100 * time.Millisecond)
	case grows && l.alive.Load() > maxAlive:
		r.refused = fault.New(fault.Exhausted, "partition %d: groups and transactions have more than %d MiB of state; delete unused groups", l.id, maxAlive>>20)
	}
	if r.refused != nil {
		r.entries, r.bytes = nil, 0
	}
	l.queue = append(l.queue, r)
	l.queued += r.bytes
	l.poke()
}

func (l *Lead) poke() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// run reads the log, and then appends until the lead is over.
func (l *Lead) run() {
	defer l.end()
	if !l.log.load() {
		return
	}
	for _, s := range l.sections {
		s.start()
	}
	for {
		requests := l.take()
		if requests == nil && !l.log.snapshot.begun {
			select {
			case <-l.wake:
				continue
			case <-l.ctx.Done():
				return
			}
		}
		if l.ctx.Err() != nil || !l.log.append(requests) {
			answer(requests, moved())
			return
		}
	}
}

// end tells everybody that the lead is over, and lets the journal begin another one if this node still leads.
func (l *Lead) end() {
	l.stop()
	l.mu.Lock()
	rest := l.queue
	l.queue, l.queued, l.over = nil, 0, true
	l.mu.Unlock()
	answer(rest, moved())
	l.splits.Wait()
	for _, s := range l.sections {
		s.state.Lost()
	}
	close(l.finished)
	l.j.ended(l)
}

// take returns the requests that go into the next batch.
func (l *Lead) take() []*request {
	const most = 1 << 20 // bytes; a single larger request goes alone
	l.mu.Lock()
	defer l.mu.Unlock()
	n, bytes := 0, int64(0)
	for n < len(l.queue) && (n == 0 || bytes+l.queue[n].bytes <= most) {
		bytes += l.queue[n].bytes
		n++
	}
	if n == 0 {
		return nil
	}
	out := slices.Clone(l.queue[:n])
	clear(l.queue[:n]) // or an idle queue would keep the finished requests
	l.queue = l.queue[n:]
	l.queued -= bytes
	return out
}

func answer(requests []*request, err error) {
	for _, r := range requests {
		if r.refused != nil {
			r.done(r.refused)
		} else {
			r.done(err)
		}
	}
}
