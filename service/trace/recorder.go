package trace

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/internal/ticks"
	"github.com/millrace/millrace/partition/replica"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/views"
)

// Recorder records spans for this node's work on traced ticks. Every span is a root in its tick's trace: a view processes all appends of a
// tick together, so its work has no single parent.
type Recorder struct {
	*Tracer // nil: tracing is off
	url     string
	log     *slog.Logger
}

// NewRecorder returns a recorder that sends a share of the ticks to the collector at url, which ParseURL must accept. An empty url turns
// tracing off.
func NewRecorder(url string, share float64, node string, log *slog.Logger) Recorder {
	if url == "" || share <= 0 {
		return Recorder{}
	}
	parsed, _ := ParseURL(url)
	return Recorder{New(parsed, share, node), url, log}
}

// Export sends the spans until ctx ends.
func (t Recorder) Export(ctx context.Context) error {
	if !t.On() {
		return nil
	}
	return t.Run(ctx, func(err error) {
		if err != nil {
			t.log.Warn("cannot send traces to the collector; the node continues without them", "url", t.url, "err", err)
		} else {
			t.log.Info("the trace collector is reachable again", "spans_lost", t.Dropped())
		}
	})
}

// Span adds a span from start until now to a tick's trace, if the tick is traced.
func (t Recorder) Span(tick ids.Tick, name string, start time.Time, attrs ...Attr) {
	if id, ok := t.Tick(tick); ok {
		t.add(Context{Trace: id, Span: NewSpan()}, tick, name, start, attrs)
	}
}

func (t Recorder) add(at Context, tick ids.Tick, name string, start time.Time, attrs []Attr) {
	attrs = append(attrs, Attr{Key: "millrace.tick", Value: int64(tick)})
	t.Add(Span{Context: at, Name: name, Start: start, End: time.Now(), Attrs: attrs})
}

func partitionAttr(p ids.PartitionID) Attr {
	return Attr{Key: "millrace.partition", Value: int64(p)}
}

// Appended records a batch that is durable on all in-sync replicas.
func (t Recorder) Appended(stream string, p ids.PartitionID, res replica.AppendResult, start time.Time) {
	if !res.Duplicate {
		t.Span(res.Tick, "append "+stream, start, partitionAttr(p), Attr{Key: "millrace.records", Value: int64(res.Count)})
	}
}

// Closed records that a partition has closed the ticks of its newest records. Each span starts at its tick.
func (t Recorder) Closed(c ticks.Closing) {
	if !t.On() {
		return
	}
	var recorded []ids.Tick
	for _, d := range c.Data {
		if id, ok := t.Tick(d.Tick); ok && !slices.Contains(recorded, d.Tick) {
			recorded = append(recorded, d.Tick)
			at := Context{Trace: id, Span: id.Of(c.Partition)}
			t.add(at, d.Tick, "close tick", time.UnixMicro(int64(d.Tick)), []Attr{partitionAttr(c.Partition)})
		}
	}
}

// Traced implements views.Tracer.
func (t Recorder) Traced(tick ids.Tick) bool {
	_, ok := t.Tick(tick)
	return ok
}

// Worked implements views.Tracer.
func (t Recorder) Worked(w views.Work) {
	name := "compute " + w.View
	if w.Read {
		name = "read for " + w.View
	}
	attrs := []Attr{partitionAttr(w.Partition), {Key: "millrace.rows", Value: int64(w.Rows)}}
	if w.Stage >= 0 {
		attrs = append(attrs, Attr{Key: "millrace.stage", Value: int64(w.Stage)})
	}
	if w.Last {
		attrs = append(attrs, Attr{Key: "millrace.readable", Value: "rows can be read at this tick"})
	}
	t.Span(w.Tick, name, w.Start, attrs...)
}

// maxLinks bounds the ticks that a call's span links to.
const maxLinks = 32

// Call returns a function to call with an append's response, or nil if the client sent no trace context. The function adds the append to the
// client's trace, with links to the traces of its ticks.
func (t Recorder) Call(ctx context.Context, stream string) func(*millracev1.AppendResponse) {
	if !t.On() {
		return nil
	}
	given := metadata.ValueFromIncomingContext(ctx, "traceparent")
	if len(given) == 0 {
		return nil
	}
	parent, ok := ParseParent(given[0])
	if !ok {
		return nil
	}
	start := time.Now()
	return func(r *millracev1.AppendResponse) {
		s := Span{
			Context: Context{Trace: parent.Trace, Span: NewSpan()}, Parent: parent.Span, Name: "append " + stream, Start: start, End: time.Now(),
			Attrs: []Attr{{Key: "millrace.tick", Value: int64(r.Tick)}}, Failed: r.Error.GetMessage(),
		}
		for _, a := range r.Appended {
			if id, ok := t.Tick(ids.Tick(a.Tick)); ok && len(s.Links) < maxLinks {
				s.Links = append(s.Links, Context{Trace: id, Span: id.Of(ids.PartitionID(a.Partition))})
			}
		}
		t.Add(s)
	}
}
