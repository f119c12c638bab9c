package files

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/parquet-go/parquet-go"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/tempfile"
	"github.com/millrace/millrace/record/parquetfile"
	"github.com/millrace/millrace/storage/objstore"
)

const (
	// fetchBlock is the unit in which a table's file is downloaded, in bytes.
	fetchBlock = 2 << 20
	// tableReadMemory bounds the pages of a table's file that are decoded at the same time, in bytes.
	tableReadMemory = 256 << 20
	// maxFileRows bounds the rows of a table's file, because the sink holds a bit for each.
	maxFileRows = 1 << 30
)

// remoteFile downloads the blocks of a file that are read, each once. Reading the key of a wide table therefore skips most of the file.
type remoteFile struct {
	ctx     context.Context
	store   Store
	name    string
	size    int64
	temp    *tempfile.File
	fetched map[int64]bool
	err     error // of the store or the disk, which the Parquet reader would report as a malformed file
}

func (r *remoteFile) ReadAt(p []byte, at int64) (int, error) {
	for start := max(at-at%fetchBlock, 0); start < min(at+int64(len(p)), r.size) && r.err == nil; start += fetchBlock {
		if r.fetched[start] {
			continue
		}
		block := make([]byte, min(fetchBlock, r.size-start))
		if r.err = r.store.ReadAt(r.ctx, r.name, block, start); r.err == nil {
			_, r.err = r.temp.WriteAt(block, start)
		}
		r.fetched[start] = true
	}
	if r.err != nil {
		return 0, r.err
	}
	return r.temp.ReadAt(p, at)
}

// download lets fn read a file of the table.
func (t *icebergTable) download(ctx context.Context, f *liveFile, fn func(io.ReaderAt) error) (err error) {
	r := &remoteFile{ctx: ctx, store: t.files.store, size: f.size, fetched: map[int64]bool{}}
	if r.name, err = t.files.resolve(f.path); err != nil {
		return err
	}
	if r.temp, err = tempfile.New(""); err != nil {
		return err
	}
	defer r.temp.Close()
	if err = fn(r); errors.Is(r.err, objstore.ErrMissing) {
		return t.damaged(fmt.Errorf("%s: %w", f.path, r.err))
	}
	return cmp.Or(r.err, err)
}

// readRows passes a file's rows to fn. choose selects the leaves to read, by their numbers.
func readRows(ctx context.Context, f *liveFile, data io.ReaderAt, choose func([]*parquet.Column) ([]int, error), fn func(position int64, row parquet.Row) error) error {
	r, err := parquetfile.Open(data, f.size, parquetfile.Limits{Memory: tableReadMemory})
	if err == nil && r.Rows() != f.records {
		err = fmt.Errorf("it has %d rows, but its manifest declares %d", r.Rows(), f.records)
	}
	var leaves []int
	if err == nil {
		leaves, err = choose(r.Leaves())
	}
	var stopped error
	if position := int64(0); err == nil {
		err = r.Values(leaves, func(row parquet.Row) bool {
			stopped = fn(position, row)
			if position++; stopped == nil && position%4096 == 0 {
				stopped = working(ctx)
			}
			return stopped == nil
		})
	}
	if err != nil {
		return fault.Wrap(fault.Unsupported, err, "the sink cannot read %s", f.path)
	}
	return stopped
}

// scalarColumns selects the leaves of columns that are not nested, by their field IDs.
func scalarColumns(shapes []*shape) func([]*parquet.Column) ([]int, error) {
	return func(leaves []*parquet.Column) (numbers []int, err error) {
		for _, s := range shapes {
			i := slices.IndexFunc(leaves, func(c *parquet.Column) bool { return c.ID() == s.id && c.MaxRepetitionLevel() == 0 })
			if i < 0 || s.kind != kindDecimal && !s.holds(leaves[i]) {
				return nil, fmt.Errorf("it has no column %q with field ID %d and type %s", s.field.Name, s.id, s.icebergType())
			}
			numbers = append(numbers, i)
		}
		return numbers, nil
	}
}

// holds reports whether a file's column has the physical type of a leaf, or a type that was promoted to it.
func (s *shape) holds(c *parquet.Column) bool {
	has, want := c.Type(), s.node().Type()
	return has.Kind() == want.Kind() && (has.Kind() != parquet.FixedLenByteArray || has.Length() == want.Length()) ||
		has.Kind() == parquet.Int32 && want.Kind() == parquet.Int64
}

// working reports the progress of long local work. It returns an error once the work should stop.
func working(ctx context.Context) error {
	connect.Advanced(ctx)
	return ctx.Err()
}
