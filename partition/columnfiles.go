package partition

import (
	"context"
	"io"
	"math"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/partition/tiering"
)

// A column file has the decoded rows of a range of a log (dataflow/columnscan). They belong to the stream
// that decodes the rows. The files of the stream that owns the log also replace its batches (seal.go).

// ColumnFiles reads and writes the column files of one stream in one partition. Find and Close are not safe for concurrent use.
type ColumnFiles struct {
	owner       *Files
	hd          *hosted
	stream, log ids.StreamID
	version     replica.LogVersion // as in Summaries
	local       ids.Offset
	archived    *tiering.FileReader // nil until Find needs it
}

// ColumnFiles returns the column files of a stream. Call it before reading the batches from which a file is built. It returns nil if the
// stream has none, or if its log cannot be read here now.
func (fs *Files) ColumnFiles(p ids.PartitionID, stream ids.StreamID) (c *ColumnFiles) {
	if hd := fs.replicas.slot(p); hd != nil {
		hd.View(func(r *replica.Replica) {
			if l := r.Log(r.Catalog().LogOf(stream)); r.Catalog().Seals(stream) && r.Files().CanSummarize(l.Stream) {
				c = &ColumnFiles{owner: fs, hd: hd, stream: stream, log: l.Stream, version: l.Version, local: l.Local}
			}
		})
	}
	return c
}

// SameLog reports whether the files that were written through o, which may be nil, are still valid.
func (c *ColumnFiles) SameLog(o *ColumnFiles) bool {
	return o != nil && c.hd == o.hd && c.version.SameRecords(o.version)
}

// Next calls fn with the first local file whose range ends above an offset, and returns that end and fn's error. It returns 0 if there is
// no such file. The file is valid only during the call.
func (c *ColumnFiles) Next(after ids.Offset, fn func(file io.ReaderAt, size int64) error) (end ids.Offset, err error) {
	return logformat.NextColumnFile(c.owner.store, c.hd.r.ID(), c.stream, after, fn)
}

// LastEnd returns the end of the last local file, or 0.
func (c *ColumnFiles) LastEnd() (ids.Offset, error) { return c.EndBefore(math.MaxInt64 - 1) }

// EndBefore returns the highest end of a local file that is at most an offset, or 0.
func (c *ColumnFiles) EndBefore(atMost ids.Offset) (ids.Offset, error) {
	return logformat.LastColumnFile(c.owner.store, c.hd.r.ID(), c.stream, atMost)
}

// Find is Next for a scan up to an offset, and includes the files in the archive. It may return an end without calling fn: there is no file
// below it. Call Close afterwards. Errors: also as tiering.FileReader.Next.
func (c *ColumnFiles) Find(ctx context.Context, after, to ids.Offset, fn func(file io.ReaderAt, size int64) error) (end ids.Offset, err error) {
	if after >= c.local || c.stream != c.log {
		return c.Next(after, fn)
	}
	if c.archived == nil {
		c.archived = c.owner.tier.NewFileReader(ctx, c.hd.r.ID(), c.stream)
	}
	return c.archived.Next(after, min(to, c.local), fn)
}

// Close ends the requests to the archive that Find has started.
func (c *ColumnFiles) Close() {
	if c.archived != nil {
		c.archived.Close()
	}
}

// Local returns the offset from which the log was on this node's disk when c was made.
func (c *ColumnFiles) Local() ids.Offset { return c.local }

// Archived returns the offset below which the log has been uploaded.
func (c *ColumnFiles) Archived() ids.Offset {
	l, _ := c.hd.Log(c.log) // if the replica is not readable, it stores no file either
	return l.Archived
}

// HasRoom reports whether the disk can spare the space for another file. The files of a stream over another one's log replace nothing. They
// must not be what fills the disk, so they stop while a third of the space that the log store could use is still free.
func (c *ColumnFiles) HasRoom() bool {
	if c.owner.store.Room() != nil || c.owner.writes.err() != nil {
		return false
	}
	m := c.owner.store.Metrics()
	return c.stream == c.log || m.DiskFreeBytes >= m.DiskReserveBytes+m.DiskBytes/2
}

// maxFileOffsets is how far below its end a file that cannot be read is assumed to have begun, at most.
const maxFileOffsets = 1 << 16

// RangeEnd returns the end of the batch with which a range from an offset reaches a number of records or of stored bytes. It returns `to`
// and false if the range ends there first.
func (c *ColumnFiles) RangeEnd(from, to ids.Offset, records int, bytes int64) (end ids.Offset, full bool, err error) {
	p := c.hd.r.ID()
	first, err := logformat.Search(c.owner.store, p, c.log, from, to, func(*logformat.Header) bool { return true })
	if err != nil {
		return 0, false, err
	}
	at, err := logformat.Search(c.owner.store, p, c.log, from, to, func(b *logformat.Header) bool {
		return b.Base >= from+ids.Offset(records) || b.StreamBytes >= first.Bytes+uint64(bytes)
	})
	return at.Base, at.Base < to || to >= from+ids.Offset(records) || at.Bytes >= first.Bytes+uint64(bytes), err
}
