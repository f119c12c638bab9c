package sinks

import (
	"context"
	"errors"
	"time"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
)

// ErrNotKept is returned by Follow when the changes after a tick are no longer there, or can't be told.
var ErrNotKept = errors.New("the changes since then are no longer retained")

// Feed is what a sink reads.
type Feed interface {
	// Newest returns the newest tick at which all rows can be read.
	Newest(ctx context.Context) (ids.Tick, error)
	// Rows hands over all rows as of a tick, in parts that are valid during the call. fn may run on other goroutines, one at a time. For a sink without a key equal
	// rows follow each other: by their order alone they are told apart.
	Rows(ctx context.Context, tick ids.Tick, fn func(*record.Delta) error) error
	// Follow hands over the changes after a tick until ctx or to ends it, whole ticks in order.
	Follow(ctx context.Context, after ids.Tick, to Changes) error
}

// Changes takes whole ticks in order.
type Changes interface {
	// Change takes part of a tick's changes; last says that it is the last part. The rows stay as they are until then.
	Change(tick ids.Tick, rows *record.Delta, last bool) error
	// Progress says that nothing else has changed up to a tick.
	Progress(tick ids.Tick) error
}

// Work is what a sink is to do, as it is defined now.
type Work struct {
	Connector *connect.Connector
	Sink      connect.SinkSpec // without Epoch
	Feed      Feed
	Pick      []int // the feed's columns that the sink's are
	// Stream says that the feed is one: its rows are only ever added, from the first one on, and the two columns behind all others are the
	// partition and the offset of each.
	Stream bool
	// Query, if set, makes the sink's rows of some records of a stream, in the form of a feed's. What it returns is nobody else's. An error text, if any, is
	// of an expression that failed and gave NULL.
	Query   func(ids.Tick, *record.Delta) (rows *record.Delta, failed string, err error)
	Created ids.Tick // of the sink
	// Restored is the moment of the backup that the sink came out of; 0: of none. What the target got after it isn't known here.
	Restored ids.Tick
	// Epochs is added to those of the Store.
	Epochs int64
	// Ends returns which records a stream has, by partition. Only set of one.
	Ends func(ctx context.Context) (map[int64]Extent, error)
	// Truncated returns the tick of the newest batch that TRUNCATE has removed from a stream. It is set with Ends.
	Truncated func() ids.Tick
	// Outlived is set if the sink has existed for so long that the stream's retention may have removed records that were appended since.
	Outlived bool
	// Duplicates, if set, returns some of the keys that several rows have now.
	Duplicates func(ctx context.Context) ([][]record.Value, error)
	// Expires, if set, reports whether the target may have rows that the view's retention has removed. The sink must not delete those.
	Expires func() bool
	// Retained, if set, reports whether the feed can still read all rows as of a tick.
	Retained func(context.Context, ids.Tick) (bool, error)
	// Round is raised to begin anew at Start: Earliest or Latest.
	Round uint64
	Start string
}

func (w *Work) expires() bool { return w.Expires != nil && w.Expires() }

// Extent is what a partition of a stream has: the records from one offset up to before another.
type Extent struct{ Start, End int64 }

// Where a round may begin.
const (
	Earliest = "earliest" // with all rows that there are
	Latest   = "latest"   // with what changes from then on
)

// Progress is what the cluster keeps of a sink.
type Progress struct {
	Epoch int64
	Round uint64
	Tick  ids.Tick // the target is as of it or a later one; the changes after it are kept
	From  ids.Tick // what lies before was passed over: a lower tick that the target keeps means this one
	// Offsets are the next records of a stream at Tick, by partition; and see identityKey.
	Offsets map[int64]int64
}

// Refusal is a row that the target didn't take.
type Refusal struct {
	Tick   uint64
	Number uint64
	Row    []byte // as JSON
	Reason string
}

// Store keeps what the cluster knows of one sink.
type Store interface {
	// Begin raises the epoch, so that no older writer can save any more.
	Begin(ctx context.Context) (Progress, error)
	// Save fails when another writer has begun since.
	Save(ctx context.Context, p Progress) error
	// Refuse keeps rows that were refused; one that comes again is kept once.
	Refuse(ctx context.Context, rows []Refusal) error
	// DeadLetters summarizes the refused rows that are stored.
	DeadLetters(ctx context.Context) (DeadLetters, error)
	// ForgetRefusals deletes the refused rows that are older than a tick.
	ForgetRefusals(ctx context.Context, before ids.Tick) error
}

// DeadLetters is a summary of the rows that a sink has set aside.
type DeadLetters struct {
	Count  uint64
	Reason string    // of the newest row
	At     time.Time // when that row was refused
}
