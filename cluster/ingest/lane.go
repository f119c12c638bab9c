package ingest

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster/commits"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition/replica"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record/formats"
)

const (
	// batchBytes is the size of a full batch.
	batchBytes = 256 << 10
	// batchesInFlight bounds the unacknowledged batches of one stream and partition. Meanwhile records accumulate in the next batch, so
	// batches grow as the disk or the replicas slow down, and a single record is sent at once.
	batchesInFlight = 2
)

// lane is the queue of batches for one partition of a stream.
type lane struct {
	queue     *queue
	partition ids.PartitionID
	width     int

	mu       sync.Mutex
	inFlight int
	batches  uint64       // opened so far
	open     *openBatch   // accumulates records while other batches are in flight
	full     []*openBatch // waiting to be sent or resent, by number
	refused  []*openBatch // for their width
	sending  bool         // only one goroutine sends at a time, which keeps batches in order
	// accepted is true if the last answer was an acknowledgement. Otherwise one batch is sent at a time: a partition that is about to open might
	// refuse the first and accept the second.
	accepted bool
}

// openBatch is a batch that has not been acknowledged, and the calls that wait for it.
type openBatch struct {
	number uint64
	bytes  int
	keys   []uint64 // for a table, the hashes of the records' keys
	seen   ids.Tick
	parts  []part

	batch *millracev1.Batch // set when it is first sent
	until time.Time         // when to stop resending
}

func (o *openBatch) add(p part) {
	o.bytes += p.records.Bytes()
	o.keys = commits.AppendKeyHashes(o.keys, p.def, p.records)
	o.seen, o.parts = max(o.seen, p.seen), append(o.parts, p)
}

// join returns the batch with the records of all parts. It copies them once, or not at all if there is only one part.
func (o *openBatch) join(p ids.PartitionID) *millracev1.Batch {
	if len(o.parts) == 1 {
		return o.parts[0].records.Batch(p)
	}
	var all formats.BatchBuilder
	all.Grow(0, o.bytes)
	for _, part := range o.parts {
		all.AddAll(part.records)
	}
	return all.Batch(p)
}

func byNumber(a, b *openBatch) int { return cmp.Compare(a.number, b.number) }

func (l *lane) add(ctx context.Context, p part) {
	l.mu.Lock()
	for rest := p.records; rest.Count() > 0; {
		if l.open == nil {
			l.batches++
			l.open = &openBatch{number: l.batches}
			l.queue.enter()
		}
		o := l.open
		if p.records = rest.Cut(batchBytes-o.bytes, len(o.parts) == 0); p.records.Count() > 0 {
			o.add(p)
		}
		if rest.Count() > 0 {
			l.full, l.open = append(l.full, o), nil
		}
		if p.records.Count() > 0 && rest.Count() > 0 {
			p.c.expect(1) // the call continues in the next batch
		}
	}
	l.mu.Unlock()
	l.send(ctx)
}

// send sends the full batches and then the open one, as far as the limit on batches in flight allows.
func (l *lane) send(ctx context.Context) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.sending {
		return
	}
	l.sending = true
	for l.inFlight == 0 || l.accepted && l.inFlight < batchesInFlight {
		var o *openBatch
		switch {
		case len(l.full) > 0:
			o, l.full[0] = l.full[0], nil // or an idle lane would keep its last batches in memory
			l.full = l.full[1:]
		case l.open != nil:
			o, l.open = l.open, nil
		}
		if o == nil {
			break
		}
		l.inFlight++
		l.mu.Unlock()
		l.deliver(context.WithoutCancel(ctx), o)
		l.mu.Lock()
	}
	l.sending = false
}

// deliver sends a batch to its partition's primary. ctx must not be cancelable by one client, because the batch holds the records of several.
func (l *lane) deliver(ctx context.Context, o *openBatch) {
	ap, def := l.queue.appender, o.parts[0].def
	if o.batch == nil {
		o.until, o.batch = time.Now().Add(ap.StatementTimeout), o.join(l.partition)
		o.batch.Width = uint32(l.width)
		ap.compressor.compress(o.batch, nil, ap.replicas(def, int(l.partition)), ap.Logs.PendingBytes())
	}
	ap.router.append(ctx, appendJob{
		stream: def, batch: o.batch, seenTick: o.seen, keys: o.keys,
		done: func(a *millracev1.Appended, err error) {
			if !notAppended(err) || time.Now().After(o.until) {
				l.answered(o, a, err)
				return
			}
			l.mu.Lock()
			l.accepted = false
			l.mu.Unlock()
			ap.Scope.Go(func() { l.resend(o, err) }) // must not block the log's goroutine
		},
	})
}

// resend puts a batch back at its place in the lane after a pause, during which it counts as in flight.
func (l *lane) resend(o *openBatch, refusal error) {
	if retry.Pause(l.queue.appender.open, retry.Soon) != nil {
		l.answered(o, nil, refusal)
		return
	}
	l.mu.Lock()
	at, _ := slices.BinarySearchFunc(l.full, o, byNumber)
	l.full = slices.Insert(l.full, at, o)
	l.inFlight, l.accepted = l.inFlight-1, false
	l.mu.Unlock()
	l.send(context.Background())
}

// notAppended reports whether err guarantees that a batch is in no log, because the primary has moved or is not yet open.
func notAppended(err error) bool {
	return fault.HasReason(err, ReasonNoPrimary) || fault.HasReason(err, replica.ReasonNotOpen) || fault.KindOf(err) == fault.NotPrimary && !fault.HasReason(err, "OUTCOME_UNKNOWN")
}

// answered reports the result of a batch to its calls, or keeps the batch to be placed again.
func (l *lane) answered(o *openBatch, a *millracev1.Appended, err error) {
	l.mu.Lock()
	l.inFlight, l.accepted = l.inFlight-1, err == nil
	if staleWidth(err) {
		l.refused = append(l.refused, o)
		l.queue.hold()
	}
	l.mu.Unlock()
	if !staleWidth(err) {
		o.finish(a, err)
	}
	// Send the next batch from another goroutine: this may be the log's, and sending may wait for the log.
	l.mu.Lock()
	more := len(l.full) > 0 || l.open != nil
	l.mu.Unlock()
	if more {
		l.queue.appender.Scope.Go(func() { l.send(context.Background()) })
	}
	l.queue.leave()
}

func (o *openBatch) finish(a *millracev1.Appended, err error) {
	if err == nil && a.Count != o.batch.Count {
		err = fault.New(fault.Internal, "partition %d acknowledged %d of %d records", o.batch.Partition, a.Count, o.batch.Count)
	}
	offset := a.GetBaseOffset()
	for _, p := range o.parts {
		if err != nil {
			p.c.finish(nil, err)
			continue
		}
		p.c.finish([]*millracev1.Appended{{Partition: a.Partition, BaseOffset: offset, Count: uint32(p.records.Count()), Tick: a.Tick}}, nil)
		offset += uint64(p.records.Count())
	}
}

// takeRefused returns the parts of the batches that were refused for their width, in order.
func (l *lane) takeRefused() (parts []part) {
	l.mu.Lock()
	defer l.mu.Unlock()
	slices.SortFunc(l.refused, byNumber)
	for _, o := range l.refused {
		parts = append(parts, o.parts...)
	}
	l.refused = nil
	return parts
}
