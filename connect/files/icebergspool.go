package files

import (
	"encoding/binary"
	"slices"

	"github.com/parquet-go/parquet-go"

	"github.com/millrace/millrace/internal/tempfile"
)

// The bounds of a spool's memory.
const (
	spoolBuffered   = 8 << 20 // bytes of rows
	spoolPartitions = 10_000
	spoolExtents    = 1 << 18
)

// spool groups rows by partition in a temporary file. A sink therefore encodes one Parquet file at a time, however many partitions it writes.
type spool struct {
	temp       *tempfile.File // nil until the buffers overflow
	partitions map[string]*spooled
	extents    int
	rows       int64

	size, largest, flushed int64 // bytes of all partitions, of the largest one, and in temp
	buf                    []byte
}

// spooled is a partition's rows in the order of their arrival.
type spooled struct {
	tuple   tuple
	extents []extent
	tail    []byte
	size    int64
}

// add appends a row, whose number is the previous value of s.rows.
func (s *spool) add(t tuple, row parquet.Row) error {
	s.buf = t.appendKey(s.buf[:0])
	p := s.partitions[string(s.buf)]
	if p == nil {
		if p = (&spooled{tuple: tuple{t.typ, slices.Clone(t.values)}}); s.partitions == nil {
			s.partitions = map[string]*spooled{}
		}
		s.partitions[string(s.buf)] = p
	}
	b := binary.AppendUvarint(binary.AppendUvarint(p.tail, uint64(s.rows)), uint64(len(row)))
	for _, v := range row {
		s.buf = v.AppendBytes(s.buf[:0])
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(v.Column())), uint64(len(s.buf)))
		b = append(append(b, byte(v.Kind()), byte(v.RepetitionLevel()), byte(v.DefinitionLevel())), s.buf...)
	}
	added := int64(len(b) - len(p.tail))
	p.tail, p.size = b, p.size+added
	s.rows, s.size, s.largest = s.rows+1, s.size+added, max(s.largest, p.size)
	if s.size-s.flushed < spoolBuffered {
		return nil
	}
	return s.flush()
}

func (s *spool) flush() (err error) {
	if s.temp == nil {
		if s.temp, err = tempfile.New(""); err != nil {
			return err
		}
	}
	for _, p := range s.partitions {
		if len(p.tail) == 0 {
			continue
		}
		n, err := s.temp.Write(p.tail)
		if err != nil {
			return err
		}
		p.extents, p.tail = append(p.extents, extent{s.flushed, int64(n)}), nil
		s.extents, s.flushed = s.extents+1, s.flushed+int64(n)
	}
	return nil
}

// crowded reports whether the spool must be emptied to stay within its bounds.
func (s *spool) crowded() bool {
	return len(s.partitions) >= spoolPartitions || s.extents >= spoolExtents
}

// each passes a partition's rows to fn. A row is valid during the call.
func (s *spool) each(p *spooled, fn func(number int64, row parquet.Row) error) error {
	for _, e := range p.extents {
		s.buf = slices.Grow(s.buf[:0], int(e.size))[:e.size]
		if _, err := s.temp.ReadAt(s.buf, e.start); err != nil {
			return err
		}
		if err := decodeSpooled(s.buf, fn); err != nil {
			return err
		}
	}
	return decodeSpooled(p.tail, fn)
}

func decodeSpooled(b []byte, fn func(number int64, row parquet.Row) error) error {
	next := func() int {
		n, size := binary.Uvarint(b)
		b = b[size:]
		return int(n)
	}
	for row := (parquet.Row{}); len(b) > 0; row = row[:0] {
		number := next()
		for range next() {
			column, size, v := next(), next(), parquet.NullValue()
			if kind := parquet.Kind(b[0]); kind != v.Kind() {
				v = kind.Value(b[3:][:size])
			}
			row, b = append(row, v.Level(int(b[1]), int(b[2]), column)), b[3+size:]
		}
		if err := fn(int64(number), row); err != nil {
			return err
		}
	}
	return nil
}

// reset discards the rows.
func (s *spool) reset() {
	if s.temp != nil {
		s.temp.Close() // its contents are not needed
	}
	*s = spool{}
}
