package txn

import (
	"context"
	"sync"

	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
)

// outbox holds the notifications of the running statement. It has a mutex because a cursor's query can add some while the session runs another
// statement.
type outbox struct {
	mu      sync.Mutex
	to      *streamv1.Stream
	records []*millracev1.Record
}

func (n *outbox) add(to *streamv1.Stream, r *millracev1.Record) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.to, n.records = to, append(n.records, r)
}

func (n *outbox) take() (to *streamv1.Stream, records []*millracev1.Record) {
	n.mu.Lock()
	defer n.mu.Unlock()
	records, n.records = n.records, nil
	return n.to, records
}

// FlushNotifications moves the notifications of a finished statement into its transaction, or commits them if none is open.
func (tc *Controller) FlushNotifications(ctx context.Context) error {
	to, records := tc.outbox.take()
	if len(records) == 0 {
		return nil
	}
	if tc.tx.status == txOpen {
		size := 0
		for _, r := range records {
			size += len(r.Key) + len(r.Value) + 64
		}
		tc.tx.changes.notify(to, records)
		return tc.reserve(size)
	}
	if err := tc.writer.Throttle(ctx); err != nil {
		return err
	}
	alone := &changeSet{}
	alone.notify(to, records)
	return tc.writer.commitChanges(ctx, alone, 0, nil)
}

// notify adds notifications, without duplicates.
func (c *changeSet) notify(to *streamv1.Stream, records []*millracev1.Record) {
	if c.notified == nil {
		c.notified = map[string]bool{}
	}
	for _, r := range records {
		value := string(r.Value)
		if c.notified[value] {
			continue
		}
		c.notified[value] = true
		c.undone(func() { delete(c.notified, value) })
		c.append(to, []*millracev1.Record{r})
	}
}

// Subscription is a LISTEN or UNLISTEN that takes effect at COMMIT.
type Subscription struct {
	Channel  string // empty for UNLISTEN *
	Unlisten bool
}

// AddNotification queues a notification of the running statement.
func (tc *Controller) AddNotification(stream *streamv1.Stream, r *millracev1.Record) {
	tc.outbox.add(stream, r)
}

// DeferListen postpones LISTEN or UNLISTEN until COMMIT.
func (tc *Controller) DeferListen(s Subscription) { tc.tx.listening = append(tc.tx.listening, s) }
