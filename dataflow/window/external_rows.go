package window

import (
	"bytes"
	"cmp"
	"slices"
	"sort"

	"github.com/millrace/millrace/dataflow/batch"
	"github.com/millrace/millrace/dataflow/operator"
	"github.com/millrace/millrace/dataflow/rowtree"
	"github.com/millrace/millrace/dataflow/sorting"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// maxBlockBytes bounds a block of storedRows, unless one row is larger.
const maxBlockBytes = 64 << 10

// storedRows is a sorted partition on disk. Each copy of a row has its own place.
type storedRows struct {
	run     operator.SpillRun
	out     *operator.Link
	schema  record.Schema // the input's columns, and the number of the row's peer group
	blocks  []storedBlock
	n       int // places
	cursors []*cursor

	// err is the first failure of a cursor. Cursors then return arbitrary rows, so it must be checked before results are emitted.
	err error
}

type storedBlock struct {
	first    int   // place
	position int64 // in the run
}

// write stores the sorter's rows in blocks of about blockBytes.
func (s *storedRows) write(sorted *sorting.KeySorter, blockBytes int) error {
	rows, cols := record.NewDelta(s.schema, 0), batch.AllColumns(len(s.schema)-1)
	var order, block []byte
	group, size := int64(-1), 0
	flush := func() error {
		s.blocks = append(s.blocks, storedBlock{s.n, s.run.End()})
		s.n, size, block = s.n+rows.N, 0, record.MarshalDelta(block[:0], rows)
		rows.Reset()
		return cmp.Or(s.run.Append(block), s.reserve(16))
	}
	err := sorted.Drain(func(k rowtree.Key, weight int64) error {
		for range rowtree.Copies(weight) {
			if group < 0 || !bytes.Equal(k.Order, order) {
				group, order = group+1, append(order[:0], k.Order...)
			}
			if err := record.DecodeRow(k.Row, rows, cols); err != nil {
				return err
			}
			rows.Cols[len(cols)].AppendInt(group)
			if rows.N, size = rows.N+1, size+len(k.Row)+8*len(s.schema); size >= blockBytes || rows.N == batch.ChunkRows {
				if err := flush(); err != nil {
					return err
				}
			}
		}
		return nil
	})
	if err != nil || rows.N == 0 {
		return err
	}
	return flush()
}

func (s *storedRows) reserve(more int64) error {
	return operator.BlameClause(operator.Clause(plan.OpWindow), s.out.Reserve(more))
}

// start returns the first place of a block, or the number of places for the block after the last.
func (s *storedRows) start(block int) int {
	if block >= len(s.blocks) {
		return s.n
	}
	return s.blocks[block].first
}

// blockOf returns the block that has a place.
func (s *storedRows) blockOf(place int) int {
	return sort.Search(len(s.blocks), func(b int) bool { return s.blocks[b].first > place }) - 1
}

// decodedBlock is immutable, so cursors share it.
type decodedBlock struct {
	rows  *record.Delta
	first int
}

func (b decodedBlock) has(place int) bool { return place >= b.first && place < b.first+b.rows.N }

func (s *storedRows) read(block int) (decodedBlock, error) {
	s.run.SeekTo(s.blocks[block].position)
	encoded, err := s.run.Next()
	if err != nil {
		return decodedBlock{}, err
	}
	rows, err := record.UnmarshalDelta(bytes.Clone(encoded), s.schema)
	return decodedBlock{rows, s.blocks[block].first}, err
}

// cursor reads the rows at any places, and keeps one block in memory. It is fast if it moves in one direction.
type cursor struct {
	decodedBlock
	of   *storedRows
	held int64 // bytes that were reported
}

// open returns the first cursor. The partition must not be empty.
func (s *storedRows) open() (*cursor, error) {
	first, err := s.read(0)
	s.cursors = []*cursor{{decodedBlock: first, of: s}}
	return s.cursors[0], err
}

// newCursor returns a further cursor.
func (s *storedRows) newCursor() *cursor {
	c := &cursor{decodedBlock: s.cursors[0].decodedBlock, of: s}
	s.cursors = append(s.cursors, c)
	return c
}

// seek returns the index of a place in c.rows.
func (c *cursor) seek(place int) int {
	if s := c.of; !c.has(place) {
		if s.err == nil {
			s.err = c.load(place)
		}
		if s.err != nil {
			return 0
		}
	}
	return place - c.first
}

func (c *cursor) load(place int) error {
	s := c.of
	if i := slices.IndexFunc(s.cursors, func(o *cursor) bool { return o.has(place) }); i >= 0 {
		c.decodedBlock = s.cursors[i].decodedBlock
		return nil
	}
	block, err := s.read(s.blockOf(place))
	if err != nil {
		return err
	}
	more := max(block.rows.Bytes()-c.held, 0)
	c.decodedBlock, c.held = block, c.held+more
	return s.reserve(more)
}

// value returns a column and the index of a place in it.
func (c *cursor) value(col, place int) (*record.Column, int) {
	row := c.seek(place)
	return &c.rows.Cols[col], row
}

func (c *cursor) null(col, place int) bool {
	values, row := c.value(col, place)
	return values.Null(row)
}

// group returns the number of a place's peer group.
func (c *cursor) group(place int) int {
	groups, row := c.value(len(c.rows.Cols)-1, place)
	return int(groups.Ints[row])
}
