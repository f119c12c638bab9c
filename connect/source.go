package connect

import (
	"context"
	"log/slog"
	"time"

	"github.com/millrace/millrace/internal/sourcerow"
	"github.com/millrace/millrace/record"
)

// SourceSpec is what a source is opened with: at CREATE, to be asked for its columns, and whenever a node begins to read it.
type SourceSpec struct {
	ID      string // "<cluster id>/<stream id>": unique, the same for ever; at CREATE it ends with "/new"
	Name    string // of the stream or table
	Options Options
	Columns record.Schema // as they were declared; none: Describe tells them
	Key     []string      // primary key of a table; none: it is a stream
	Table   bool
	Format  string           // of the stream's records: json, csv, protobuf, avro, raw
	Dates   record.DateOrder // that the stream states
	Unit    record.TimeUnit  // likewise
	Log     *slog.Logger
}

// Source reads another system. Its methods are called by one goroutine, but for Confirm and Close.
type Source interface {
	// Describe finds what is to be read, and refuses by name what isn't there, a column that doesn't fit, a missing right. Called at CREATE.
	Describe(ctx context.Context) (*Description, error)
	// Read hands over records from the positions on, of all splits, until ctx ends or something fails. A split without a position is
	// read from where the options say. An error of kind fault.Unavailable is an outage; whatever comes back, Read is called again later on a new Source,
	// with the positions that are committed by then.
	Read(ctx context.Context, from Positions, to Intake) error
	// Confirm says that all up to these positions is on the disks of the cluster for good: what may be forgotten or acknowledged upstream. Called
	// while Read runs.
	Confirm(ctx context.Context, done Positions) error
	Close() error
}

// Positions say where each split of a source goes on. A split is what has an order of its own: a partition of Kafka's, a slot, a queue. Both are the
// connector's own texts: of a split up to 200 bytes, of a position up to 3,000.
type Positions map[string]string

// Description is what a source says of itself.
type Description struct {
	Columns record.Schema // of a table or stream that declares none; nil: they must be declared
	Key     []string      // primary key of a table that declares none
	Format  string        // of the records that Read hands over, where the source decides it; empty: what the statement says
	Splits  int           // how many there are, for SHOW SOURCES
	Notice  string        // for the user: what is unusual, such as a guarantee that can't be given
}

// Intake takes what a source reads into the stream. What was sent and the positions after it are committed together: after a crash the source
// goes on behind the last record that is there, and none is there twice.
type Intake interface {
	Sender
	// Reached says that with all that was sent so far, a split is at a position. Records and positions are committed only between two such
	// calls' ends: so call it where a transaction of the source ends, or after each batch.
	Reached(split, position string)
	// Behind says how far a split is behind its source's end, as far as that is known: records (-1: unknown) and time.
	Behind(split string, records int64, by time.Duration)
}

// Clearer is the Intake of a table. It deletes all rows when the upstream table was truncated.
type Clearer interface {
	// Clear deletes the rows that were sent before, and none that is sent afterwards. It counts as sent at this place: with what follows up to Reached it is
	// there or isn't.
	Clear(ctx context.Context) error
}

// Teller is an Intake that shows the user what the source goes on after, as its last error: records that are lost, whoever lost them.
type Teller interface {
	Tell(text string)
}

// Waiter is a Source that the other system answers all the time, also when there is nothing to read.
type Waiter interface {
	// Waits returns for how long the source has been waiting for a word; 0: it isn't. It may be called at any time.
	Waits() time.Duration
}

// Dropper is a Source or Sink that keeps something in the other system which has to go when the stream, table or sink is dropped: a replication slot, a row of
// progress. Called on one that was opened for that alone; an error is told to the user, and the object is dropped all the same.
type Dropper interface {
	Drop(ctx context.Context) error
}

// Record is one of a stream's records.
type Record struct {
	// Key decides the partition. Of a table it is made from the value, and needed only of a deletion: see RowKey.
	Key     []byte
	Value   []byte // in the stream's format; nil: of a table, the row of the key is gone
	Headers []Header
	Time    time.Time // zero: when it arrives
	// Split and Place say where the record is, such as an offset of Kafka's, for messages about it. Without a split they tell the last positions.
	Split string
	Place int64

	// Unchanged names columns that keep the value that the table has stored, because the other system did not send it. Value must be a JSON object without them.
	// If the table has no such row, the record becomes a dead letter.
	Unchanged []string
	// OldKey is the key that the row had before this update, if the update changed it. The row with that key is deleted, and Unchanged refers to it.
	OldKey []byte
	// Invalid makes the record a dead letter with this reason. Value may hold whatever identifies the record for the user.
	Invalid error
	// Consumed says that the other system deletes the record once it is confirmed. If it is too large, its dead letters keep all of it, in parts.
	Consumed bool

	// Layout is set if Value is a binary row, which stands for JSONBytes bytes of JSON. Only a RowSender accepts such a record, and only without
	// Unchanged and Invalid.
	Layout    *sourcerow.Layout
	JSONBytes int
}

// RowSender is a Sender that may accept binary rows, which cost less to write and to decode than JSON.
type RowSender interface {
	// AcceptsRows reports whether it does.
	AcceptsRows() bool
}

// Limiter is an Intake that limits the size of records.
type Limiter interface {
	Fits(r *Record) bool
}

// Oversized reports whether a record becomes a dead letter because of its size.
func Oversized(to Intake, r *Record) bool {
	l, ok := to.(Limiter)
	return ok && !l.Fits(r)
}

// Sender receives records.
type Sender interface {
	// Send appends records. It waits while the cluster cannot keep up. The bytes are copied. A record that does not fit the stream becomes a dead letter.
	Send(ctx context.Context, records ...Record) error
}

// Header is one of a record's headers.
type Header struct {
	Name  string
	Value []byte
}

// RowKey returns the key of a table's row: the text of the one column of its primary key, or the JSON array of their texts.
func RowKey(values []record.Value) []byte { return record.AppendKey(nil, values) }
