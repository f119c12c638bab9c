package columnscan

import (
	"io"
	"slices"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
)

// Files are the stored column files of one stream in one partition.
type Files interface {
	// Next calls fn with the first file whose range ends above an offset, and returns that end and fn's error. It returns 0 if there is none.
	Next(after ids.Offset, fn func(file io.ReaderAt, size int64) error) (end ids.Offset, err error)
}

// Cursor takes the place of a decoder for a reader that goes through a log batch by batch. It is not safe for concurrent use, and must be closed.
type Cursor struct {
	// Ahead, if not 0, is the number of offsets that are loaded at a time. Otherwise the rest of a file is.
	Ahead ids.Offset

	files   Files
	cfg     Config
	scanner *Scanner // nil until a file is found

	from, to ids.Offset // the range that is loaded
	next     ids.Offset // there is no other usable file below it
}

// NewCursor returns a cursor that produces the columns of a decoder, and advances its highest event time. It returns nil if column files do
// not apply to the decoder's stream.
func NewCursor(files Files, p ids.PartitionID, dec *formats.Decoder) *Cursor {
	if !Applies(dec.Stream()) {
		return nil
	}
	return &Cursor{files: files, cfg: Config{Stream: dec.Stream(), Partition: p, Decoder: dec, eventTimes: true}}
}

// Close frees the cursor's memory.
func (c *Cursor) Close() {
	if c.scanner != nil {
		c.scanner.Close()
	}
}

// Append appends the rows of the batch that begins at an offset to out. Offsets must increase, and the batch must not belong to a transaction.
// It returns false if the batch has to be decoded instead: no file has it, or it has fewer than minRows rows there. Errors, which come only with
// true: as formats.Decoder.Replay.
func (c *Cursor) Append(offset ids.Offset, minRows int, out *record.Delta) (bool, error) {
	if offset >= c.next {
		c.load(offset)
	}
	if offset < c.from || offset >= c.to {
		return false, nil
	}
	s := c.scanner
	visible := s.other[visibleOffsets].Values.Ints[:s.file.Rows]
	s.lo, _ = slices.BinarySearch(visible, int64(offset))
	s.hi, _ = slices.BinarySearch(visible, int64(offset+1))
	if s.hi-s.lo < minRows {
		return false, nil
	}
	s.all, s.selected = false, s.everyRow()
	return true, s.Emit(func(rows *record.Delta) error {
		for i := range out.Cols {
			out.Cols[i].AppendAll(&rows.Cols[i])
		}
		for out.N += rows.N; out.Weights != nil && len(out.Weights) < out.N; {
			out.Weights = append(out.Weights, 1)
		}
		return nil
	})
}

// load loads the rows from an offset on. A file that cannot be read is skipped, because the batches have the same rows.
// The next query reports it.
func (c *Cursor) load(offset ids.Offset) {
	c.from, c.to, c.next = 0, 0, 0
	end, _ := c.files.Next(offset, func(file io.ReaderAt, size int64) error {
		if c.scanner == nil {
			c.scanner = NewScanner(c.cfg)
		}
		s := c.scanner
		r, current, err := s.Open(file, size)
		switch {
		case err != nil || !current || r.Omitted || s.file.Rows == 0:
			return err
		case r.From > offset:
			c.next = r.From
			return nil
		}
		if c.Ahead > 0 {
			r.End = min(r.End, offset+c.Ahead)
		}
		if _, err := s.Load(offset, r.End); err != nil {
			return err
		}
		if err := s.readNumbers(visibleColumn, &s.other[visibleOffsets]); err != nil {
			return err
		}
		c.from, c.to, c.next = offset, r.End, r.End
		return nil
	})
	switch {
	case end == 0:
		c.next = ^ids.Offset(0)
	case c.next == 0:
		c.next = end
	}
}
