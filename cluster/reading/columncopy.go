package reading

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"strconv"
	"sync/atomic"

	"github.com/millrace/millrace/cluster/derived"
	"github.com/millrace/millrace/dataflow/columnscan"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/tempfile"
	"github.com/millrace/millrace/internal/yield"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/columnar"
	"github.com/millrace/millrace/views/store"
)

// columnCopy has the rows of a table or keyed view in one partition, as one column file for each range of keys. The files follow each
// other in a temporary file. Columns are named by their positions.
type columnCopy struct {
	ranges *store.Ranges
	file   *tempfile.File
	ends   []int64 // of each range's column file
	users  atomic.Int32
}

func (c *columnCopy) bytes() int64 {
	if len(c.ends) == 0 {
		return 0
	}
	return c.ends[len(c.ends)-1]
}

// release removes the file after its last user.
func (c *columnCopy) release() {
	if c == nil || c.users.Add(-1) > 0 {
		return
	}
	_ = c.file.Close() // nothing depends on the content, and the next start empties the directory
}

var errNoRoomForCopy = errors.New("the disk has no room for a column copy")

// buildCopy copies the rows of a view's partition, and returns the copy with one user. Errors: errNoRoomForCopy beyond maxBytes; as
// views.Reader.ReadRanges.
func (cc *ColumnCopier) buildCopy(ctx context.Context, id logID, maxBytes int64, pace *derived.Pacer) (_ *columnCopy, err error) {
	c := &columnCopy{}
	if c.file, err = cc.spill.createFile(); err != nil {
		return nil, err
	}
	c.users.Store(1)
	var turn yield.Turn
	writer := columnar.Writer{Step: turn.Check, Fast: true}
	var schema record.Schema
	var rows *record.Delta
	write := func() error {
		file, err := writer.Write(schema, rows, nil)
		if err == nil && c.bytes()+int64(len(file)) > maxBytes {
			err = errNoRoomForCopy
		}
		if err == nil {
			_, err = c.file.Write(file)
		}
		c.ends = append(c.ends, c.bytes()+int64(len(file)))
		rows.Reset()
		return cmp.Or(err, pace.Pause(ctx))
	}
	c.ranges, err = cc.views.ReadRanges(ctx, id.stream, id.p, func(d *record.Delta) (bool, error) {
		if rows == nil {
			for i := range d.Cols {
				schema = append(schema, record.Field{Name: strconv.Itoa(i), Type: d.Cols[i].Type})
			}
			rows = record.NewDelta(schema, 0)
		}
		for i := range d.Cols {
			rows.Cols[i].AppendAll(&d.Cols[i])
		}
		if rows.N += d.N; rows.N < cc.limits.Rows && rows.Bytes() < cc.limits.Bytes {
			return false, nil
		}
		return true, write()
	})
	if err == nil && rows != nil && rows.N > 0 {
		err = write()
	}
	if err != nil || rows == nil {
		c.release()
		return nil, err
	}
	return c, nil
}

// scan pushes the rows of the i-th range to a scan. It returns false if the file is damaged.
func (c *columnCopy) scan(i int, scanner *columnscan.Scanner, s *PartitionScan, counts *scanCounts) (bool, error) {
	start := int64(0)
	if i > 0 {
		start = c.ends[i-1]
	}
	outcome, err := scanner.LoadRows(io.NewSectionReader(c.file, start, c.ends[i]-start), c.ends[i]-start)
	if fault.KindOf(err) == fault.Corrupted || errors.As(err, new(*os.PathError)) || errors.Is(err, io.EOF) {
		return false, nil
	}
	if err == nil {
		counts[outcome]++
		err = s.task.Check()
	}
	if err != nil {
		return true, err
	}
	return true, scanner.Emit(s.Push)
}

// scanCounts counts column files by their outcome.
type scanCounts [columnscan.Outcomes]uint64
