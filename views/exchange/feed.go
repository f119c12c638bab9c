package exchange

import (
	"sync/atomic"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/views/graph"
	"github.com/millrace/millrace/views/shuffle"
	"github.com/millrace/millrace/views/source"
)

// Consumer is the group of targets that a feed supplies. Its methods must not block, and must ignore a feed that it has replaced.
type Consumer interface {
	// Receive accepts a step. The consumer returns its cost with Feed.Release.
	Receive(f *Feed, st *shuffle.Step, cost int64)
	// Passed reports that a remote stage has no further output up to a tick.
	Passed(f *Feed, tick ids.Tick)
	// Truncated reports that the feed has ended because its input is no longer retained.
	Truncated(f *Feed, reason string, t source.Truncation)
	// Interrupted reports that a local source has ended the feed for another reason.
	Interrupted(f *Feed)
	// Reopen replaces a remote feed by one at the consumer's current position, without starting it. It returns nil if none is needed.
	Reopen(f *Feed) *Feed
}

// Endpoint is the location of a feed's source.
type Endpoint struct {
	node     ids.NodeID
	epoch    ids.Epoch
	local    *source.Source
	receiver *receiver // if local is nil
}

// At reports whether the endpoint is on a node, in an epoch of its partition.
func (e Endpoint) At(node ids.NodeID, epoch ids.Epoch) bool {
	return e.node == node && e.epoch == epoch
}

// Local returns the source if it is on this node, and otherwise nil.
func (e Endpoint) Local() *source.Source { return e.local }

// FeedSpec says what a feed carries.
type FeedSpec struct {
	Index     int // identifies the feed to its consumer
	Input     *graph.Input
	Partition ids.PartitionID // of the source
	From      Endpoint
	Request   source.Request
}

// Feed is a consumer's subscription to one source, on this node or another. It is replaced whenever the source moves or the connection
// breaks. Its methods are safe for concurrent use.
type Feed struct {
	FeedSpec // immutable

	consumer Consumer
	reader   *source.Reader // of a local source
	id       uint64         // on its receiver
	owed     atomic.Int64   // credit not yet sent
	closed   atomic.Bool
}

// NewFeed returns a feed that delivers nothing before Start. It takes no lock.
func NewFeed(c Consumer, spec FeedSpec) *Feed {
	f := &Feed{FeedSpec: spec, consumer: c}
	if s := spec.From.local; s != nil {
		f.reader = s.NewReader(spec.Request, func(st *shuffle.Step, cost int64) { c.Receive(f, st, cost) }, f.refused)
	}
	return f
}

func (f *Feed) refused(why source.Refusal) {
	if why.Truncation != nil {
		f.consumer.Truncated(f, why.Reason, *why.Truncation)
	} else {
		f.consumer.Interrupted(f)
	}
}

// Start attaches the feed to its source. It fails only if a local source has stopped; a remote one is retried.
func (f *Feed) Start() error {
	if f.reader != nil {
		return f.reader.Attach()
	}
	f.From.receiver.add(f)
	return nil
}

// Close detaches the feed from its source.
func (f *Feed) Close() {
	f.closed.Store(true)
	if f.reader != nil {
		f.reader.Detach()
	} else {
		f.From.receiver.remove(f)
	}
}

// SetDurable notifies the source that the consumer will never again request input below offset.
func (f *Feed) SetDurable(offset ids.Offset) {
	if f.reader != nil {
		f.reader.SetDurable(offset)
	} else {
		f.From.receiver.durable(f, offset)
	}
}

// Release returns n bytes of credit to the source.
func (f *Feed) Release(n int64) {
	if f.closed.Load() {
		return
	}
	if f.reader != nil {
		f.reader.Release(n)
	} else if owed, much := f.owed.Add(n), max(1, f.Request.Window/4); owed >= much && owed-n < much {
		f.From.receiver.poke(f)
	}
}
