package files

import (
	"bufio"
	"compress/gzip"
	"io"

	"github.com/klauspost/compress/zstd"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
)

// encoder writes rows into a file.
type encoder interface {
	// encode appends a row. An *unfitError says that the format can't hold it: then nothing was written.
	encode(row []record.Value) error
	// size is about how many bytes the file would have if it ended here.
	size() int64
	// finish writes what the file's end needs.
	finish() error
}

// unfitError is the error of a row that a format can't hold.
type unfitError struct{ reason string }

func (e *unfitError) Error() string { return e.reason }

// counted counts the bytes that are written.
type counted struct {
	io.Writer
	n int64
}

func (c *counted) Write(p []byte) (int, error) {
	n, err := c.Writer.Write(p)
	c.n += int64(n)
	return n, err
}

// textEncoder writes lines: JSON objects, or CSV under a line with the names.
type textEncoder struct {
	columns record.Schema
	csv     bool
	out     *counted
	packed  io.WriteCloser // nil: not compressed
	lines   *bufio.Writer
	line    []byte
}

func newTextEncoder(out io.Writer, columns record.Schema, csv bool, compression string) (*textEncoder, error) {
	e := &textEncoder{columns: columns, csv: csv, out: &counted{Writer: out}}
	var err error
	switch compression {
	case "gzip":
		e.packed = gzip.NewWriter(e.out)
	case "zstd":
		e.packed, err = zstd.NewWriter(e.out, zstd.WithEncoderConcurrency(1))
	}
	if err != nil {
		return nil, err
	}
	if e.lines = bufio.NewWriterSize(e.out, 64<<10); e.packed != nil {
		e.lines.Reset(e.packed)
	}
	if csv {
		for i, c := range columns {
			if i > 0 {
				e.line = append(e.line, ',')
			}
			e.line = formats.AppendCSVField(e.line, []byte(c.Name))
		}
		_, err = e.lines.Write(append(e.line, '\n'))
	}
	return e, err
}

func (e *textEncoder) encode(row []record.Value) error {
	e.line = e.line[:0]
	if !e.csv {
		e.line = connect.AppendJSON(e.line, e.columns, row)
	} else {
		for i, v := range row {
			if i > 0 {
				e.line = append(e.line, ',')
			}
			if !v.Null {
				e.line = formats.AppendCSVField(e.line, e.text(i, v))
			}
		}
	}
	_, err := e.lines.Write(append(e.line, '\n'))
	return err
}

// text is PostgreSQL's of a value; of a row its JSON, as its text doesn't name the fields.
func (e *textEncoder) text(i int, v record.Value) []byte {
	if f := e.columns[i]; f.Type == record.Row || f.Type.Elem() == record.Row {
		return f.AppendJSON(nil, v)
	}
	return record.AppendTextValue(nil, v)
}

func (e *textEncoder) size() int64 { return e.out.n + int64(e.lines.Buffered()) }

func (e *textEncoder) finish() error {
	if err := e.lines.Flush(); err != nil || e.packed == nil {
		return err
	}
	return e.packed.Close()
}
