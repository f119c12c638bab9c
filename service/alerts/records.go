package alerts

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/access"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/service/notify"
	"github.com/millrace/millrace/sql/deparse"
	"github.com/millrace/millrace/views"
)

// Bounds on the work for attached records.
const (
	attachTimeout    = 3 * time.Second  // by which a notification is delayed
	tracesPerMessage = 10               // instances that are traced for one notification
	tracesPerMinute  = 60               // of one alert
	tracingPerMinute = 10 * time.Second // of one alert
	tracesAtOnce     = 2                // on a node
	tracedRows       = 1000             // from which the attached records are chosen
	keptAttachments  = 100              // of one alert
	maxWarnings      = 5                // of TRACE, for one instance
)

// Querier runs a statement with the privileges and policies of a role.
type Querier interface {
	QueryAs(ctx context.Context, who access.Identity, seen ids.Tick, text string, rows func(*record.Delta), notice func(string)) error
}

// traceFunc runs the TRACE for a condition as of a tick, or for the present if that is 0, and returns a sample of its records.
type traceFunc func(ctx context.Context, a *notify.Alert, condition string, tick uint64) (*notify.Attachment, error)

// alertRecords implements notify.Attacher for the lanes of one alert. It keeps attachments in memory, so that all receivers and all retries share
// one trace.
type alertRecords struct {
	trace   traceFunc
	catalog func() uint64 // the catalog's index
	turn    chan struct{} // buffered: held by the lane that traces

	mu     sync.Mutex
	index  uint64 // of the catalog under which kept was traced
	kept   map[episodeID]*notify.Attachment
	order  []episodeID // the keys of kept, oldest first
	minute time.Time   // when the budget was last renewed
	traces int         // since then
	spent  time.Duration
}

func newAlertRecords(trace traceFunc, catalog func() uint64) *alertRecords {
	return &alertRecords{trace: trace, catalog: catalog, turn: make(chan struct{}, 1)}
}

// Attach implements notify.Attacher.
func (r *alertRecords) Attach(ctx context.Context, a *notify.Alert, firing []*notify.Instance) []*notify.Attachment {
	ctx, cancel := context.WithTimeout(ctx, attachTimeout)
	defer cancel()
	select {
	case r.turn <- struct{}{}:
		defer func() { <-r.turn }()
	case <-ctx.Done(): // the attachments that exist can still be used
	}
	out, traced := make([]*notify.Attachment, len(firing)), 0
	for k, i := range firing {
		id := episodeID{i.Key, i.Fired.UnixMicro()}
		kept, index, inBudget := r.lookup(id)
		switch {
		case kept != nil:
			out[k] = kept
		case !i.Traceable:
			out[k] = notify.NoRecords("the instance's labels are too long or no longer known")
		case traced == tracesPerMessage:
			out[k] = notify.NoRecords(fmt.Sprintf("only %d instances of a notification are traced", tracesPerMessage))
		case ctx.Err() != nil:
			out[k] = notify.NoRecords(fmt.Sprintf("tracing took longer than %v", attachTimeout))
		case !inBudget:
			out[k] = notify.NoRecords("the alert has reached its limit of traces for this minute")
		default:
			began := time.Now()
			out[k] = r.traceInstance(ctx, a, i)
			r.keep(ctx, id, index, out[k], time.Since(began))
			traced++
		}
	}
	return out
}

// traceInstance traces an instance as of the tick at which it fired, or else in the present.
func (r *alertRecords) traceInstance(ctx context.Context, a *notify.Alert, i *notify.Instance) *notify.Attachment {
	tick := uint64(i.Fired.UnixMicro())
	out, err := r.trace(ctx, a, i.Condition, tick)
	if fault.HasReason(err, views.ReasonTickNotRetained) {
		if out, err = r.trace(ctx, a, i.Condition, 0); err == nil {
			out.Warnings = append(out.Warnings, "these are the current records, because the history no longer has the tick at which the instance fired")
		}
		tick = 0
	}
	switch {
	case err == nil:
	case ctx.Err() != nil:
		out = notify.NoRecords(fmt.Sprintf("tracing took longer than %v", attachTimeout))
	default:
		out = notify.NoRecords(err.Error())
	}
	out.Statement = deparse.Trace(a.Name, 0, i.Condition, 0) // without the tick, which is soon too old
	out.Tick = tick
	return out
}

// lookup returns the attachment of an episode or nil, the catalog's index, and whether the budget allows another trace.
func (r *alertRecords) lookup(id episodeID) (kept *notify.Attachment, index uint64, inBudget bool) {
	r.expire()
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.minute) >= time.Minute {
		r.minute, r.traces, r.spent = time.Now(), 0, 0
	}
	return r.kept[id], r.index, r.traces < tracesPerMinute && r.spent < tracingPerMinute
}

// expire discards the attachments if the catalog has changed, since their records may have been erased, or the owner may have lost a privilege.
func (r *alertRecords) expire() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if index := r.catalog(); index != r.index {
		r.index, r.kept, r.order = index, nil, nil
	}
}

// keep charges a trace to the budget, and remembers its result unless it was interrupted or the catalog has changed since it began.
func (r *alertRecords) keep(ctx context.Context, id episodeID, index uint64, attachment *notify.Attachment, took time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.traces, r.spent = r.traces+1, r.spent+took
	if index != r.index || ctx.Err() == context.Canceled {
		return
	}
	if r.kept == nil {
		r.kept = map[episodeID]*notify.Attachment{}
	}
	if len(r.order) == keptAttachments {
		delete(r.kept, r.order[0])
		r.order = r.order[1:]
	}
	r.kept[id], r.order = attachment, append(r.order, id)
}

// traceAsOwner returns a traceFunc that runs TRACE as the alert's owner. Its goroutines belong to running.
func (t *Service) traceAsOwner(running *sync.WaitGroup) traceFunc {
	return func(ctx context.Context, a *notify.Alert, condition string, tick uint64) (*notify.Attachment, error) {
		select {
		case t.tracing <- struct{}{}:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		c := t.Applied.Snapshot()
		if o := c.ByName[a.Name]; o == nil || o.Alert == nil || o.Alert.Records == 0 { // the name may belong to another owner by now
			<-t.tracing
			return nil, fault.New(fault.NotFound, "the alert was changed")
		}
		owner := c.Policy.OwnerOf(access.Object{Class: access.Relation, Name: a.Name})
		sample, done := &recordSample{size: a.Records}, make(chan error, 1)
		// The statement has its own goroutine, so that one that is slow to notice its deadline does not delay the notification.
		running.Go(func() {
			defer func() { <-t.tracing }()
			done <- t.Scope.Guarded(func() error {
				return t.SQL.QueryAs(ctx, owner, ids.Tick(a.At.UnixMicro()), deparse.Trace(a.Name, tick, condition, tracedRows), sample.add, sample.warn)
			})()
		})
		select {
		case err := <-done:
			if err != nil {
				return nil, err
			}
			return sample.attachment(), nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}
