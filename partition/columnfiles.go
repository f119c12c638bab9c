package partition

import (
	"context"
	"io"
	"math"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/replica"
	"github.com/millrace/millrace/partition/tiering"
	"github.com/millrace/millrace/storage"
)

// A column file has the decoded rows of a range of a log (dataflow/columnscan). They belong to the stream
// that decodes the rows. The files of the stream that owns the log also replace its batches (seal.go).

// ColumnFiles reads and writes the column files of one stream in one partition. Find and Close are not safe for concurrent use.
type ColumnFiles struct {
	h           *Host
	hd          *hosted
	stream, log ids.StreamID
	version     replica.LogVersion // as in Summaries
	local       ids.Offset
	archived    *tiering.FileReader // nil until Find needs it
}

// ColumnFiles returns the column files of a stream. Call it before reading the batches from which a file is built. It returns nil if the
// stream has none, or if its log cannot be read here now.
func (h *Host) ColumnFiles(p ids.PartitionID, stream ids.StreamID) (c *ColumnFiles) {
	if hd := h.slot(p); hd != nil {
		hd.View(func(r *replica.Replica) {
			if l := r.Log(r.Catalog().LogOf(stream)); r.Catalog().Seals(stream) && r.Files().CanSummarize(l.Stream) {
				c = &ColumnFiles{h: h, hd: hd, stream: stream, log: l.Stream, version: l.Version, local: l.Local}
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
	return logformat.NextColumnFile(c.h.store, c.hd.r.ID(), c.stream, after, fn)
}

// LastEnd returns the end of the last local file, or 0.
func (c *ColumnFiles) LastEnd() (ids.Offset, error) { return c.EndBefore(math.MaxInt64 - 1) }

// EndBefore returns the highest end of a local file that is at most an offset, or 0.
func (c *ColumnFiles) EndBefore(atMost ids.Offset) (ids.Offset, error) {
	return logformat.LastColumnFile(c.h.store, c.hd.r.ID(), c.stream, atMost)
}

// Find is Next for a scan up to an offset, and includes the files in the archive. It may return an end without calling fn: there is no file
// below it. Call Close afterwards. Errors: also as tiering.FileReader.Next.
func (c *ColumnFiles) Find(ctx context.Context, after, to ids.Offset, fn func(file io.ReaderAt, size int64) error) (end ids.Offset, err error) {
	if after >= c.local || c.stream != c.log {
		return c.Next(after, fn)
	}
	if c.archived == nil {
		c.archived = c.h.tier.NewFileReader(ctx, c.hd.r.ID(), c.stream)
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
	if c.h.store.Room() != nil || c.h.writeError() != nil {
		return false
	}
	m := c.h.store.Metrics()
	return c.stream == c.log || m.DiskFreeBytes >= m.DiskReserveBytes+m.DiskBytes/2
}

// NeedsSpace reports whether the log store has used half of the space that it could use, from when on all logs are worth sealing.
func (h *Host) NeedsSpace() bool {
	m := h.store.Metrics()
	return h.store.Tight() || m.DiskFreeBytes != 0 && m.DiskFreeBytes < m.DiskReserveBytes+m.DiskBytes
}

// maxFileOffsets is how far below its end a file that cannot be read is assumed to have begun, at most.
const maxFileOffsets = 1 << 16

func (h *Host) noteUnsealed(p ids.PartitionID, stream ids.StreamID, from, to ids.Offset) {
	if h.cfg.Links.Files != nil {
		h.cfg.Links.Files.Unsealed(p, stream, from, to)
	}
}

// RangeEnd returns the end of the batch with which a range from an offset reaches a number of records or of stored bytes. It returns `to`
// and false if the range ends there first.
func (c *ColumnFiles) RangeEnd(from, to ids.Offset, records int, bytes int64) (end ids.Offset, full bool, err error) {
	p := c.hd.r.ID()
	first, err := logformat.Search(c.h.store, p, c.log, from, to, func(*logformat.Header) bool { return true })
	if err != nil {
		return 0, false, err
	}
	at, err := logformat.Search(c.h.store, p, c.log, from, to, func(b *logformat.Header) bool {
		return b.Base >= from+ids.Offset(records) || b.StreamBytes >= first.Bytes+uint64(bytes)
	})
	return at.Base, at.Base < to || to >= from+ids.Offset(records) || at.Bytes >= first.Bytes+uint64(bytes), err
}

// DiskBytes returns about how much of this node's disk a stream's payloads and column files take in a partition. It includes the log of
// another stream that has its records. Errors: as End.
func (h *Host) DiskBytes(p ids.PartitionID, stream, log ids.StreamID) (int64, error) {
	end, err := h.End(p, log)
	if err != nil || end.Local == end.End {
		return 0, err
	}
	files, replaced, err := logformat.ColumnFileBytes(h.store, p, log)
	if err == nil && stream != log {
		var own int64
		own, _, err = logformat.ColumnFileBytes(h.store, p, stream)
		files += own
	}
	return files + max(end.Bytes-replaced, 0), err // retention may have removed batches of the first file
}

// trimColumnFiles deletes the files of dropped streams, and of ranges that are no longer on this node's disk.
func (h *Host) trimColumnFiles(hd *hosted) error {
	p := hd.r.ID()
	it, err := h.store.Iter(storage.ColumnFileRange(p))
	if err != nil {
		return err
	}
	defer it.Close()
	for ok := it.First(); ok; {
		stream, end, isFile := storage.ParseColumnFileKey(it.Key())
		if !isFile {
			return fault.New(fault.Corrupted, "partition %d: unexpected key %x among the column files", p, it.Key())
		}
		stored, err := h.firstStored(p, stream)
		if err != nil {
			return err
		}
		h.do(hd, func(r *replica.Replica) { r.Files().TrimColumnFiles(stream, end, stored) })
		ok = it.SeekGE(storage.ColumnFileKey(p, stream+1, 0))
	}
	return it.Error()
}

// firstStored returns the offset of a log's first batch in the store, or a higher offset than any if it has none.
func (h *Host) firstStored(p ids.PartitionID, stream ids.StreamID) (base ids.Offset, err error) {
	it, err := h.store.Iter(storage.LogRange(p, stream))
	if err != nil {
		return 0, err
	}
	if base = math.MaxInt64; it.First() {
		_, _, base, _ = storage.ParseLogKey(it.Key())
	}
	return base, it.Close()
}
