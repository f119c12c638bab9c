// Package parquetfile reads the rows of a Parquet file as JSON objects, for file sources and for loading files.
//
// The file may be hostile. The Parquet library trusts the sizes and counts that a file declares, so the reader checks the footer before the
// library opens the file, and the pages of each row group before the library decodes them.
package parquetfile

import (
	"errors"
	"fmt"
	"io"

	"github.com/parquet-go/parquet-go"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/datafile"
)

// Limits bound what a Reader holds, in bytes.
type Limits struct {
	Memory int64 // of the footer, and of the pages that are decoded at the same time
	Record int   // of a row as JSON
}

// batchRows is the number of rows that are decoded at once, if they are small.
const batchRows = 128

// Reader reads one file.
type Reader struct {
	data    io.ReaderAt
	limits  Limits
	file    *parquet.File
	columns []*column
	keys    [][]byte // each column's name in JSON, and a colon

	group  int // the next one
	rows   parquet.Rows
	batch  []parquet.Row
	at, n  int // in the batch
	number int64
	leaves [][]parquet.Value // of the row, by leaf
	out    []byte
	unfit  error // why a value of the row cannot be converted
}

// Open reads the footer of a file.
func Open(data io.ReaderAt, size int64, limits Limits) (*Reader, error) {
	r := &Reader{data: data, limits: limits, batch: make([]parquet.Row, batchRows)}
	err := guarded(func() (err error) {
		if err := checkFooter(data, size, limits.Memory); err != nil {
			return err
		}
		if r.file, err = parquet.OpenFile(data, size, parquet.SkipPageIndex(true), parquet.SkipBloomFilters(true)); err != nil {
			return malformed(err)
		}
		leaves := 0
		for _, f := range r.file.Schema().Fields() {
			r.columns = append(r.columns, newColumn(f, f.Name(), 0, 0, &leaves, r))
			r.keys = append(r.keys, append(appendText(nil, f.Name()), ':'))
		}
		r.leaves = make([][]parquet.Value, leaves)
		return nil
	})
	return r, err
}

// malformed does not wrap its cause, so that an offset outside the file is not taken for the end of the rows or a failure of the disk.
func malformed(cause any) error { return fmt.Errorf("malformed Parquet: %v", cause) }

// guarded returns a panic of the library, which malformed files may cause, as an error.
func guarded(f func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = malformed(p)
		}
	}()
	return f()
}

// Schema returns the file's columns, with the types that hold their values. Nested columns are JSONB.
func (r *Reader) Schema() record.Schema {
	var out record.Schema
	for _, c := range r.columns {
		t, d := c.columnType()
		out = append(out, record.Field{Name: c.name, Type: t, Declared: d})
	}
	return out
}

// Bind sets the name under which the i-th column appears in the objects, and the type that it is converted for.
func (r *Reader) Bind(i int, name string, t record.Type) {
	r.columns[i].name, r.columns[i].want = name, t
	r.keys[i] = append(appendText(nil, name), ':')
}

// Rows returns the number of rows that the file declares.
func (r *Reader) Rows() (n int64) {
	for _, group := range r.file.RowGroups() {
		n += min(max(group.NumRows(), 0), 1<<40)
	}
	return n
}

// Row returns the number of the last row that was read, from 1.
func (r *Reader) Row() int64 { return r.number }

// Next returns the next row, valid until the next call. After a *datafile.LineError, the other rows can still be read. It returns io.EOF after
// the last row.
func (r *Reader) Next() (object []byte, err error) {
	err = guarded(func() error {
		if err := r.fill(); err != nil {
			return err
		}
		object = r.object(r.batch[r.at])
		return nil
	})
	if err != nil {
		return nil, err
	}
	r.at++
	r.number++
	if unfit := r.unfit; unfit != nil {
		r.unfit = nil
		return nil, &datafile.LineError{Err: unfit}
	}
	if len(object) > r.limits.Record {
		return nil, &datafile.LineError{Err: fmt.Errorf("exceeds the record size limit of %d bytes", r.limits.Record)}
	}
	return object, nil
}

// fill ensures that the batch has a row.
func (r *Reader) fill() error {
	for r.at == r.n {
		if r.rows == nil {
			if r.group == len(r.file.RowGroups()) {
				return io.EOF
			}
			if err := r.openGroup(); err != nil {
				return err
			}
		}
		n, err := r.rows.ReadRows(r.batch)
		r.at, r.n = 0, n
		switch {
		case err != nil && !errors.Is(err, io.EOF):
			return malformed(err)
		case n == 0: // the group stays open until then, because the values of a batch point into its pages
			err, r.rows = r.rows.Close(), nil
			if err != nil {
				return malformed(err)
			}
		}
	}
	return nil
}

func (r *Reader) openGroup() error {
	rows, err := r.checkGroup(r.group, nil)
	if err != nil {
		return err
	}
	r.batch, r.rows = r.batch[:rows], r.file.RowGroups()[r.group].Rows()
	r.group++
	return nil
}

// Skip passes over the first n rows.
func (r *Reader) Skip(n int64) error {
	return guarded(func() error {
		for groups := r.file.RowGroups(); n > 0 && r.group < len(groups); r.group++ {
			if rows := groups[r.group].NumRows(); rows <= n {
				n -= rows
				r.number += rows
				continue
			}
			if err := r.openGroup(); err != nil {
				return err
			}
			r.number += n
			return r.rows.SeekToRow(n)
		}
		return nil
	})
}

// Close releases the reader's buffers. It does not close the file.
func (r *Reader) Close() {
	if r.rows != nil {
		_ = guarded(r.rows.Close) // nothing was written
	}
}

func (r *Reader) object(row parquet.Row) []byte {
	clear(r.leaves)
	row.Range(func(leaf int, values []parquet.Value) bool {
		r.leaves[leaf] = values
		return true
	})
	r.out = append(r.out[:0], '{')
	for i, c := range r.columns {
		if i > 0 {
			r.out = append(r.out, ',')
		}
		r.out = c.append(append(r.out, r.keys[i]...), r.leaves)
	}
	return append(r.out, '}')
}
