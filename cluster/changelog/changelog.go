package changelog

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/retry"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/protobuf"
)

// retryPause is between two attempts of a log whose partition or view isn't ready.
const retryPause = 100 * time.Millisecond

// Views are this node's views, as views.Reader has them.
type Views interface {
	Subscribe(ctx context.Context, view ids.StreamID, parts []ids.PartitionID, after ids.Tick, fn func(tick ids.Tick, rows *record.Delta) error) error
	BeginRead(ctx context.Context, view ids.StreamID, parts []ids.PartitionID, minTick ids.Tick) ([]ids.Tick, error)
	Read(ctx context.Context, view ids.StreamID, p ids.PartitionID, tick ids.Tick, prefix []record.Value, fn func(*record.Delta) error) error
}

// Logs are this node's partitions, as partition.Host has them.
type Logs interface {
	End(p ids.PartitionID, stream ids.StreamID) (replica.LogEnd, error)
	Read(*logformat.Cursor, func(*logformat.Batch) (more bool, err error)) error
	AppendRecords(b partition.RecordBatch, done func(replica.AppendResult, error))
}

// Place is one partition of a view's log.
type Place struct {
	Log, View ids.StreamID
	Partition ids.PartitionID
}

// Source tells what a view's rows are like.
type Source struct {
	Name    string
	Columns record.Schema
	Plan    *plan.Plan
	// Message returns the protobuf message of the records' values, or nil if they are JSON. It may be nil.
	Message func() (*protobuf.Message, error)
	// SwapTick returns the tick at which the view replaced another one, or 0. It may be nil.
	SwapTick func(context.Context) (ids.Tick, error)
	// Warning returns the value of WarningHeader, or "". It may be nil.
	Warning func() string
}

// Writer writes the logs of the partitions whose primary is here.
type Writer struct {
	views Views
	logs  Logs
	log   *slog.Logger

	wake      chan struct{} // buffered: wanted has changed
	comparing sync.Mutex    // one comparison at a time, for the memory that it takes
	following sync.Map      // the Places whose logs have been compared with their views, with their followers

	mu     sync.Mutex
	wanted map[Place]Source
}

// New returns a writer that does nothing before Run.
func New(views Views, logs Logs, log *slog.Logger) *Writer {
	return &Writer{views: views, logs: logs, log: log, wake: make(chan struct{}, 1)}
}

// Configure tells which logs this node writes.
func (w *Writer) Configure(wanted map[Place]Source) {
	w.mu.Lock()
	w.wanted = wanted
	w.mu.Unlock()
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// Run writes until ctx ends.
func (w *Writer) Run(ctx context.Context) error {
	running := map[Place]context.CancelFunc{}
	var tasks sync.WaitGroup
	defer tasks.Wait()
	for {
		w.mu.Lock()
		wanted := w.wanted
		w.mu.Unlock()
		for at, stop := range running {
			if _, still := wanted[at]; !still {
				stop()
				delete(running, at)
			}
		}
		for at, from := range wanted {
			if running[at] == nil {
				own, stop := context.WithCancel(ctx)
				running[at] = stop
				tasks.Go(func() {
					defer stop()
					w.keep(own, at, from)
				})
			}
		}
		select {
		case <-w.wake:
		case <-ctx.Done():
			for _, stop := range running {
				stop()
			}
			return nil
		}
	}
}

// keep writes one log until ctx ends, whatever happens on the way.
func (w *Writer) keep(ctx context.Context, at Place, from Source) {
	said := ""
	for ctx.Err() == nil {
		f := &follower{Writer: w, at: at, rows: newRows(from), swapTick: from.SwapTick, warning: from.Warning}
		err := f.follow(ctx)
		if err != nil && ctx.Err() == nil && !fault.Retryable(err) && err.Error() != said {
			said = err.Error()
			w.log.Warn("could not write a view's changelog for Kafka clients; retrying", "view", from.Name, "partition", at.Partition, "error", err)
		}
		_ = retry.Pause(ctx, retryPause)
	}
}
