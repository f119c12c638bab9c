package logformat

import (
	"context"

	"github.com/millrace/millrace/internal/ids"
)

// Cursor is a reader's position in one log, and the options of its reads. partition.Host.Read advances Next to the offset at which the
// following read continues. Create it with NewCursor: the bounds of a zero Cursor admit no batch.
type Cursor struct {
	Locator

	To       ids.Offset // the read ends before the first batch that begins at or after this offset
	MaxTick  ids.Tick   // it ends before the first batch with a later tick
	MaxBytes int        // it ends after about so many bytes of payloads, but includes at least one batch; 0 means no limit

	Isolation     Isolation
	SkipPartial   bool // omit a batch that begins below Next
	HideTrimmed   bool // omit the records of the first batch that are below the start of the log
	FailIfRemoved bool // fail instead of skipping ahead if retention has removed Next
	Lazy          bool // a sealed batch may lack its payload until the reader calls Raw

	// View is the reader, if that is a view. It still receives the records that were erased after its creation, and does not wait for repairs.
	View ids.StreamID
	// OnlyErased delivers only the erased records that View still receives.
	OnlyErased bool
	// Context, if not nil, cancels the read.
	Context context.Context
	// Wake, if not nil, keeps the read from waiting for the archive or a repair. At a block that is not in memory, the read requests it and
	// fails with tiering.ReasonArchivePending. Wake is called when the request has ended, and must not block.
	Wake func()

	// Blocked reports that the last read ended at an open transaction; see InOffsetOrder.
	Blocked bool
}

// Isolation selects what a reader sees of transactions.
type Isolation uint8

const (
	// AsStored delivers every batch: also markers, and those of open and aborted transactions.
	AsStored Isolation = iota
	// InOffsetOrder delivers committed records as a Kafka consumer sees them. The read ends at the first batch of an open transaction.
	InOffsetOrder
	// InCommitOrder delivers committed records as SQL sees them. Those of a transaction come at its marker, with their own offsets and the
	// marker's tick. The bounds apply to the marker, and a reader that asks to stop still receives the rest of the transaction.
	InCommitOrder
	// Invisible delivers the stored records that no query returns: those below the start of the log, and those of aborted transactions.
	// It covers the whole log, and ignores all options except Context.
	Invisible
)

// NoTickBound is the MaxTick of a new Cursor.
const NoTickBound = ^ids.Tick(0)

// NewCursor returns a cursor without bounds at the batch that contains an offset, or else at the first batch after it.
func NewCursor(p ids.PartitionID, stream ids.StreamID, from ids.Offset) *Cursor {
	return &Cursor{Locator: Locator{p, stream, from}, To: ^ids.Offset(0), MaxTick: NoTickBound}
}

// NewRangeCursor returns a cursor over the records that become visible in a range of offsets. Adjacent ranges have no record in common.
func NewRangeCursor(ctx context.Context, p ids.PartitionID, stream ids.StreamID, from, to ids.Offset) *Cursor {
	c := NewCursor(p, stream, from)
	c.To, c.Isolation, c.SkipPartial, c.Context = to, InCommitOrder, true, ctx
	return c
}

// NewFollowCursor returns a cursor for a reader that must not miss a record: those that become visible from an offset on, through a tick.
func NewFollowCursor(p ids.PartitionID, stream ids.StreamID, from ids.Offset, maxTick ids.Tick) *Cursor {
	c := NewCursor(p, stream, from)
	c.MaxTick, c.Isolation, c.HideTrimmed, c.FailIfRemoved, c.Lazy = maxTick, InCommitOrder, true, true, true
	return c
}

// BatchReader reads logs through cursors, as partition.Host does.
type BatchReader interface {
	Read(c *Cursor, fn func(*Batch) (more bool, err error)) error
}

// ReadTransaction passes the batches of the transaction that a marker ends to fn, with the marker's tick and with its offset in Visible. c must
// be an AsStored cursor at marker.First, or at a later offset to resume. It is bounded at the marker.
func ReadTransaction(logs BatchReader, c *Cursor, marker *Batch, fn func(*Batch) (more bool, err error)) error {
	c.To = marker.BaseOffset
	return logs.Read(c, func(b *Batch) (bool, error) {
		if !b.Transactional || b.Control || b.ProducerID != marker.ProducerID {
			return true, nil
		}
		b.Tick, b.Visible = marker.Tick, marker.BaseOffset
		return fn(b)
	})
}
