package ingest

import (
	"context"
	"sync"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/formats"
)

// part is a call's records, or its share of a batch.
type part struct {
	def     *streamv1.Stream
	records formats.BatchBuilder
	seen    ids.Tick
	c       *call
}

// queue has the lanes of one stream. When the stream is widened, a key changes its lane, and its new records must not overtake those in the old
// one. The queue therefore holds back new records until the old lanes are idle, and then places the refused records again before them.
type queue struct {
	appender *Appender
	def      *streamv1.Stream // identifies the stream

	mu      sync.Mutex
	lanes   []lane // by partition; replaced only by replay, while nothing else is active
	active  int    // batches without an answer, and goroutines that are adding to the lanes
	holding bool   // new records go to the backlog
	refused bool   // a lane has refused batches
	backlog []part // held back; bounded by admission control
}

func (q *queue) resize(width int) {
	q.lanes = make([]lane, width)
	for p := range q.lanes {
		q.lanes[p].queue, q.lanes[p].partition, q.lanes[p].width = q, ids.PartitionID(p), width
	}
}

func (q *queue) add(ctx context.Context, p part) {
	width := q.appender.width(q.def)
	q.mu.Lock()
	q.active++
	q.holding = q.holding || width > len(q.lanes)
	held := q.holding
	if held {
		q.backlog = append(q.backlog, p)
	}
	q.mu.Unlock()
	if !held {
		q.dispatch(ctx, p)
	}
	q.leave()
}

// dispatch distributes records over the lanes. The caller must be active.
func (q *queue) dispatch(ctx context.Context, p part) {
	shares, err := q.appender.batcher.place(p.def, p.records, len(q.lanes))
	if err != nil {
		p.c.finish(nil, err)
		return
	}
	p.c.expect(len(shares) - 1)
	for at, records := range shares {
		p.records = *records
		q.lanes[at].add(ctx, p)
	}
}

func (q *queue) enter() {
	q.mu.Lock()
	q.active++
	q.mu.Unlock()
}

// hold notes that a lane has a batch that was refused for its width.
func (q *queue) hold() {
	q.mu.Lock()
	q.holding, q.refused = true, true
	q.mu.Unlock()
}

// leave ends an activity. After the last one, it starts the replay of held records.
func (q *queue) leave() {
	q.mu.Lock()
	last := q.holding && q.active == 1
	if !last { // otherwise replay takes over the count
		q.active--
	}
	q.mu.Unlock()
	if last {
		q.appender.Scope.Go(q.replay)
	}
}

// replay switches to the stream's current width, and sends the refused records and then those that were held back.
func (q *queue) replay() {
	defer q.leave()
	refused := q.takeRefused()
	var err error
	if len(refused) > 0 {
		err = q.appender.awaitWider(q.appender.open, q.def, len(q.lanes))
	}
	q.mu.Lock()
	q.resize(max(len(q.lanes), q.appender.width(q.def)))
	q.refused = false
	q.mu.Unlock()
	for parts, more := refused, true; more; parts, more = q.takeBacklog() {
		for _, p := range parts {
			if err != nil {
				p.c.finish(nil, err)
			} else {
				q.dispatch(context.Background(), p)
			}
		}
	}
}

// takeBacklog returns the records that were held back. Once there are none, the queue stops holding. If the stream has been widened again, they
// are left for the next replay.
func (q *queue) takeBacklog() (parts []part, more bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.refused {
		return nil, false
	}
	parts, q.backlog = q.backlog, nil
	q.holding = len(parts) > 0
	return parts, q.holding
}

// takeRefused returns the records of the batches that were refused for their width, in order for each key.
func (q *queue) takeRefused() (parts []part) {
	for p := range q.lanes {
		parts = append(parts, q.lanes[p].takeRefused()...)
	}
	return parts
}
