package connect

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/retry"
)

const (
	// windowBytes bounds the messages that are kept until the broker confirms them, unless a single message is larger.
	windowBytes = 16 << 20
	// After a queue was full, one message is outstanding at a time, which keeps their order. Each widenAfter confirmations allow one more.
	widenAfter = 32
	// settleTime is how long a failed commit waits for confirmations that are already on their way.
	settleTime = 200 * time.Millisecond
)

// Broker sends messages of type M, whose confirmations arrive asynchronously.
type Broker[M any] interface {
	// Encode returns the message for a change, and its size in bytes. An error is the reason to refuse the row.
	Encode(c *Change) (message M, size int, reason error)
	// Send sends a message and returns a function that waits for its confirmation. Both may return Rejected, and the function may return Full. Any other
	// error ends the commit.
	Send(ctx context.Context, message M) (wait func(context.Context) error, err error)
}

// Rejected says that the broker will never accept a message, so its row becomes a dead letter.
type Rejected struct{ Reason error }

func (e Rejected) Error() string { return e.Reason.Error() }

// Full says that the broker has no room for a message at present, so the message is sent again.
type Full struct{ Reason error }

func (e Full) Error() string { return e.Reason.Error() }

// Publish sends the pending changes of a commit at the broker's pace, with at most window messages outstanding. It waits while the broker is full.
func Publish[M any](ctx context.Context, c *Commit, broker Broker[M], window int) error {
	if c.Replaces() {
		return ErrCantReplace
	}
	p := &publisher[M]{commit: c, broker: broker, window: window, streak: window * widenAfter, backoff: retry.Backoff{Min: 10 * time.Millisecond, Max: time.Second}}
	if err := p.run(ctx); err != nil {
		p.settle(ctx)
		return err
	}
	return p.refusals.Report(c)
}

type publisher[M any] struct {
	commit   *Commit
	broker   Broker[M]
	window   int
	pace     Pace
	streak   int // confirmations since the broker was full
	backoff  retry.Backoff
	refusals Refusals

	unsent []outgoing[M]
	sent   []outgoing[M]
	bytes  int // of sent
}

type outgoing[M any] struct {
	id      ChangeID
	message M
	size    int

	wait  func(context.Context) error
	at    time.Time
	ahead int // the outstanding messages at that time
}

func (p *publisher[M]) run(ctx context.Context) error {
	deleting := false
	for change, err := range p.commit.Pending() {
		// A deletion that is sent again must not overtake a row whose key is equal in the target.
		if err == nil && deleting && !change.Delete {
			err = p.flush(ctx, true)
		}
		if err != nil {
			return err
		}
		deleting = change.Delete
		message, size, reason := p.broker.Encode(change)
		if reason != nil {
			err = p.commit.Refuse(change, reason)
		} else {
			p.unsent = append(p.unsent, outgoing[M]{id: change.ID(), message: message, size: size})
			err = p.flush(ctx, false)
		}
		if err != nil {
			return err
		}
	}
	return p.flush(ctx, true)
}

// flush sends the unsent messages. With drain, it also waits for all confirmations.
func (p *publisher[M]) flush(ctx context.Context, drain bool) (err error) {
	for err == nil && (len(p.unsent) > 0 || drain && len(p.sent) > 0) {
		if len(p.unsent) > 0 && p.hasRoom() {
			err = p.send(ctx)
		} else {
			err = p.receive(ctx)
		}
	}
	return err
}

// hasRoom reports whether to send before receiving. A confirmation is not left waiting for long, because Send may block on flow control.
func (p *publisher[M]) hasRoom() bool {
	return len(p.sent) == 0 || len(p.sent) < min(p.pace.Limit(p.window), 1+p.streak/widenAfter) && p.bytes < windowBytes && time.Since(p.sent[0].at) < stepTime
}

func (p *publisher[M]) send(ctx context.Context) (err error) {
	m := p.unsent[0]
	p.unsent, m.at, m.ahead = slices.Delete(p.unsent, 0, 1), time.Now(), len(p.sent)
	if m.wait, err = p.broker.Send(ctx, m.message); err != nil {
		return p.unlessRejected(m.id, err)
	}
	p.sent, p.bytes = append(p.sent, m), p.bytes+m.size
	return nil
}

func (p *publisher[M]) unlessRejected(id ChangeID, err error) error {
	if errors.As(err, new(Rejected)) {
		p.refusals.Add(id, err)
		return nil
	}
	return err
}

// receive waits for the oldest outstanding message. If the broker is full, it waits for all of them, and queues the rejected ones again in their order.
func (p *publisher[M]) receive(ctx context.Context) error {
	var again []outgoing[M]
	for len(p.sent) > 0 {
		m := p.sent[0]
		p.sent[0], p.sent, p.bytes = outgoing[M]{}, p.sent[1:], p.bytes-m.size
		switch err := m.wait(ctx); {
		case err == nil:
			p.commit.Confirm(m.id)
			p.pace.Observe(m.ahead+1, time.Since(m.at))
			p.streak++
			p.backoff.Reset()
		case errors.As(err, new(Full)):
			Stalled(ctx, err)
			again = append(again, m)
			continue
		case p.unlessRejected(m.id, err) != nil:
			return err
		}
		if Advanced(ctx); again == nil {
			return nil
		}
	}
	p.unsent, p.streak = append(again, p.unsent...), 0
	return p.backoff.Wait(ctx)
}

// settle records the confirmations that arrived before a failure, so that the next attempt does not repeat their messages.
func (p *publisher[M]) settle(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), settleTime)
	defer cancel()
	for _, m := range p.sent {
		if m.wait(ctx) != nil {
			return
		}
		p.commit.Confirm(m.id)
	}
}
