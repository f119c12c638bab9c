package txn

import (
	"cmp"
	"context"
	"sync"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/syntax"
)

// The catalog allocates the numbers of identity columns and sequences to nodes in blocks, so that a row needs no round trip to the leader and no
// two nodes use the same number. The rest of a block is lost when its node stops, and numbers from different nodes are not ordered.

// Bounds of a block. The size doubles with each block that a node uses up.
const (
	minBlockSize = 32
	maxBlockSize = 1 << 16
)

// numberBlock is a node's current block for one table or sequence.
type numberBlock struct {
	once sync.Once
	turn chan struct{} // a lock whose wait can be canceled; it is held while another block is fetched

	next int64
	left int64
	step int64
	size int64  // of the last block
	set  uint32 // the number of restarts when the block was fetched
}

// take returns the next numbers of a table, by its log, or of a sequence.
func (b *numberBlock) take(ctx context.Context, en *Engine, of uint64, count int) ([]int64, error) {
	b.once.Do(func() { b.turn = make(chan struct{}, 1) })
	select {
	case b.turn <- struct{}{}:
		defer func() { <-b.turn }()
	case <-ctx.Done():
		return nil, fault.Wrap(fault.KindOfContext(ctx), ctx.Err(), "waiting for the next numbers of a sequence")
	}
	if step, set := en.catalog.Snapshot().NumberSource(of); set != b.set || step != b.step {
		b.set, b.step, b.left = set, step, 0 // setval() or ALTER SEQUENCE has invalidated the block
	}
	out := make([]int64, 0, count)
	for len(out) < count {
		if b.left == 0 {
			b.size = min(max(2*b.size, minBlockSize, int64(count-len(out))), maxBlockSize)
			res, err := en.leader.Propose(ctx, &internalv1.Command{Op: &internalv1.Command_TakeNumbers{TakeNumbers: &internalv1.TakeNumbers{Log: of, Count: uint32(b.size)}}})
			if err != nil {
				return nil, err
			}
			if b.next, b.left = res.FirstNumber, b.size; res.Numbers > 0 {
				b.left = int64(res.Numbers)
			}
		}
		out = append(out, b.next)
		b.next += b.step // may overflow at the end of a sequence, where it is no longer used
		b.left--
	}
	return out, nil
}

// rowNumbers holds the identity values of an INSERT, by column and row position.
type rowNumbers map[int][]int64

// number fills the NULLs in the identity columns of an INSERT. A row keeps its numbers when the statement is retried.
func (c *changeStatement) number(ctx context.Context, rows *record.Delta) (*record.Delta, error) {
	out := &record.Delta{N: rows.N, Weights: rows.Weights, Cols: append([]record.Column{}, rows.Cols...)}
	for _, at := range c.ch.Numbered {
		if err := c.numberColumn(ctx, out, at); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// numberSource returns the log or the sequence that numbers a column. While ALTER rebuilds the table's rows, the statement still has the old columns,
// but the sequences follow the new ones. The result is 0 for a column that is being dropped, whose values no longer matter.
func (c *changeStatement) numberSource(at int) uint64 {
	now, table := c.wr.catalog.Snapshot(), c.ch.Table.Stream
	col := table.Columns[at]
	if log := now.Streams[ids.StreamID(table.Id)].GetStream(); log.GetSchema() > table.Schema {
		i := columnWithNumber(log, columnNumber(table, at))
		if i < 0 {
			return 0
		}
		col = log.Columns[i]
	}
	return now.NumbersOf(table.Id, col.Name)
}

// columnNumber returns the number that identifies a column through renames. Until the first ALTER, that is its position.
func columnNumber(log *streamv1.Stream, at int) uint32 {
	return cmp.Or(log.Columns[at].Number, uint32(at+1))
}

// columnWithNumber returns the position of a column, or -1.
func columnWithNumber(log *streamv1.Stream, number uint32) int {
	for at := range log.Columns {
		if columnNumber(log, at) == number {
			return at
		}
	}
	return -1
}

// takeNumbers returns the next numbers for a column, and their numberSource.
func (c *changeStatement) takeNumbers(ctx context.Context, at, count int) (numbers []int64, of uint64, err error) {
	if of = c.numberSource(at); of == 0 {
		return make([]int64, count), 0, nil
	}
	numbers, err = c.wr.engine.tables.writer(ids.StreamID(of)).numbers.take(ctx, c.wr.engine, of, count)
	return numbers, of, err
}

func (c *changeStatement) numberColumn(ctx context.Context, rows *record.Delta, at int) error {
	field := c.ch.Table.Columns[at]
	if more := rows.N - len(c.numbers[at]); more > 0 {
		got, of, err := c.takeNumbers(ctx, at, more)
		if fault.KindOf(err) == fault.NotFound && c.wr.catalog.Sync(ctx) == nil { // the leader may have dropped the column already
			got, of, err = c.takeNumbers(ctx, at, more)
		}
		if err != nil {
			return err
		}
		if c.numbers == nil {
			c.numbers = rowNumbers{}
		}
		c.numbers[at] = append(c.numbers[at], got...)
		if field.Name != syntax.RowColumn && of != 0 {
			c.wr.last.give(of, got[len(got)-1])
		}
	}
	given := &rows.Cols[at]
	out := record.NewColumn(record.BigInt, rows.N)
	for i := range rows.N {
		if !given.Null(i) {
			out.AppendFrom(given, i)
			continue
		}
		v := record.Value{Type: record.BigInt, Int: c.numbers[at][i]}
		if _, err := field.Declared.Fit(nil, &v); err != nil {
			return err
		}
		out.AppendValue(v)
	}
	rows.Cols[at] = out
	return nil
}
