package cassandra

import (
	"context"
	"sync"
	"time"

	gocql "github.com/apache/cassandra-gocql-driver/v2"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/record"
)

const (
	// gathered is how many changes wait, so that those of the same partition go in one batch.
	gathered = 4096
	// A batch of one partition has up to batchRows rows and about batchBytes bytes.
	batchRows  = 50
	batchBytes = 20_000
	// A batch of several has up to mixedParts partitions and about mixedBytes bytes: Cassandra warns of those with more than 10, or 5 KiB. Each request costs it
	// more than the row in it.
	mixedParts = 10
	mixedBytes = 4000
	// atOnce bounds the concurrent requests.
	atOnce = 128
)

// bound is a statement with its values.
type bound struct {
	id        connect.ChangeID
	statement string
	values    []any
	bytes     int
}

// writer writes many statements at once, all with one timestamp: so their order doesn't matter.
type writer struct {
	*sink
	ctx         context.Context
	cancel      context.CancelFunc
	timestamp   int64
	commit      *connect.Commit
	outstanding int           // requests whose end was not received yet
	ended       chan struct{} // buffered: a request has ended
	all         sync.WaitGroup
	refusals    connect.Refusals

	mixed []bound // the next batch of several partitions
	parts int     // in it
	bytes int     // likewise

	mu     sync.Mutex
	failed error // the first one that isn't of a row
}

func newWriter(ctx context.Context, s *sink, c *connect.Commit, timestamp int64) *writer {
	w := &writer{sink: s, commit: c, timestamp: timestamp, ended: make(chan struct{}, atOnce)}
	w.ctx, w.cancel = context.WithCancel(ctx)
	return w
}

// writeAll writes a commit's deletions or its other changes, and returns their number. Nearby changes of one partition are sent together.
func (w *writer) writeAll(deletions bool) (n int, _ error) {
	wide := len(w.table.partition) < len(w.table.key)
	groups, gathering := map[string][]bound{}, 0
	for change, err := range w.commit.Marked() {
		if err != nil {
			w.fail(err)
			break
		}
		if change.Delete != deletions {
			continue
		}
		if n++; change.Confirmed {
			continue
		}
		b, err := w.bind(change)
		if err != nil {
			w.refusals.Add(change.ID(), err)
			continue
		}
		if !wide {
			if !w.mix([]bound{b}) {
				break
			}
			continue
		}
		partition := string(connect.RowKey(w.values(change, w.table.partition)))
		group := append(groups[partition], b)
		groups[partition] = group
		if gathering++; gathering >= gathered {
			if !w.mixAll(groups) {
				break
			}
			gathering = 0
		} else if len(group) >= batchRows || size(group) >= batchBytes {
			delete(groups, partition)
			if !w.send(group) {
				break
			}
		}
	}
	if w.mixAll(groups) {
		w.send(w.mixed)
	}
	return n, w.wait()
}

func (w *writer) mixAll(groups map[string][]bound) bool {
	for _, group := range groups {
		if !w.mix(group) {
			return false
		}
	}
	clear(groups)
	return true
}

// mix writes statements of one partition, with those of others where they are few. It is false when there is no use in going on.
func (w *writer) mix(group []bound) bool {
	bytes := size(group)
	if w.parts == mixedParts || w.parts > 0 && w.bytes+bytes > mixedBytes {
		if !w.send(w.mixed) {
			return false
		}
		w.mixed, w.parts, w.bytes = nil, 0, 0
	}
	w.mixed, w.parts, w.bytes = append(w.mixed, group...), w.parts+1, w.bytes+bytes
	return true
}

func size(group []bound) (n int) {
	for _, b := range group {
		n += b.bytes
	}
	return n
}

func (w *writer) values(change *connect.Change, columns []int) []record.Value {
	out := make([]record.Value, len(columns))
	for i, c := range columns {
		out[i] = change.Row[c]
	}
	return out
}

// bind makes the statement of a change. An error is the reason to refuse it.
func (w *writer) bind(change *connect.Change) (b bound, err error) {
	b = bound{id: change.ID(), statement: w.table.insert}
	columns := w.table.all
	if change.Delete {
		b.statement, columns = w.table.remove, w.table.key
	}
	for _, c := range columns {
		b.bytes += 16 + len(change.Row[c].Bytes)
	}
	for _, c := range w.table.key {
		if rounds, v := w.table.columns[c].rounds, change.Row[c]; !w.table.exactKeys && rounds != nil && !v.Null && rounds(v) {
			w.spec.WarnOfMergedKey(c, "is rounded")
		}
	}
	b.values, err = w.table.values(change, columns)
	return b, err
}

// send makes a request, when there is a place. It is false when there is no use in going on.
func (w *writer) send(group []bound) bool {
	if len(group) == 0 {
		return true
	}
	for ; w.outstanding >= w.pace.Limit(atOnce); w.outstanding-- {
		<-w.ended
	}
	if w.ctx.Err() != nil {
		return false
	}
	w.outstanding++
	concurrent, began := w.outstanding-len(w.ended), time.Now()
	w.all.Go(func() {
		defer func() { w.ended <- struct{}{} }()
		if err := w.write(group); err != nil {
			w.fail(err)
			return
		}
		w.pace.Observe(concurrent, time.Since(began))
		connect.Advanced(w.ctx)
	})
	return true
}

// write notes the rows that are refused, and returns other errors.
func (w *writer) write(group []bound) error {
	var err error
	if len(group) == 1 {
		err = w.session.Query(group[0].statement, group[0].values...).Idempotent(!w.table.hasLists).WithTimestamp(w.timestamp).ExecContext(w.ctx)
	} else {
		// The driver does not retry batches.
		batch := w.session.Batch(gocql.UnloggedBatch).WithTimestamp(w.timestamp)
		for _, b := range group {
			batch.Query(b.statement, b.values...)
		}
		err = batch.ExecContext(w.ctx)
	}
	switch {
	case err == nil:
		for _, b := range group {
			w.commit.Confirm(b.id)
		}
		return nil
	case w.ctx.Err() != nil:
		return w.ctx.Err()
	case classify(err) != refused:
		return explain(err, "cannot write to %s", w.table.name)
	case len(group) == 1:
		w.refusals.Add(group[0].id, err)
		return nil
	}
	for i := range group { // which of them is it?
		if err := w.write(group[i : i+1]); err != nil {
			return err
		}
	}
	return nil
}

func (w *writer) fail(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.failed == nil {
		w.failed = err
	}
	w.cancel()
}

// wait returns when all that was sent has been answered.
func (w *writer) wait() error {
	w.all.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	err := w.failed
	if err == nil {
		err = w.ctx.Err()
	}
	w.cancel()
	return err
}
