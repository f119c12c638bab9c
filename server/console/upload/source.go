package upload

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/datafile"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/sql/fileload"
	"github.com/millrace/millrace/sql/syntax"
)

// A batch of rows ends when it reaches one of these sizes. Cells are counted because a short record can have many NULL columns.
const (
	batchBytes = 256 << 10
	batchCells = 32 << 10
)

// source reads a file as typed rows. A review and the load use the same source, so the load appends exactly the rows that were reviewed.
type source struct {
	def     *streamv1.Stream
	columns []string // those of def that are loaded
	open    func(context.Context) (*fileload.Reader, error)
}

func inferredSource(table *fileload.Table, stream string, columns []string) *source {
	def := table.Definition(stream)
	return &source{def, columns, func(ctx context.Context) (*fileload.Reader, error) { return table.NewReader(ctx, def) }}
}

func existingSource(files []fileload.File, def *streamv1.Stream, o fileload.Options) *source {
	s := &source{def: def, open: func(ctx context.Context) (*fileload.Reader, error) { return fileload.NewReader(ctx, files, def, o) }}
	for _, c := range def.Columns {
		if c.Generated == "" && c.Name != syntax.RowColumn {
			s.columns = append(s.columns, c.Name)
		}
	}
	return s
}

// each calls take with batches of the valid rows, at least once, and invalid for each other row. take must not keep the rows.
func (s *source) each(ctx context.Context, take func(*record.Delta, record.Schema) error, invalid func(line int64, err error)) error {
	decoder, err := formats.NewDecoder(s.def, s.columns)
	if err != nil {
		return err
	}
	reader, err := s.open(ctx)
	if err != nil {
		return err
	}
	defer reader.Close()
	var batch formats.BatchBuilder
	var lines []int64
	rows := record.NewDelta(decoder.Schema(), 0)
	flush := func() error {
		now := time.Now().UnixMicro()
		meta := formats.Meta{Tick: ids.Tick(now), TimeMicros: now, Schema: s.def.Schema}
		rows.Reset()
		err := decoder.Decode(batch.Payload(), meta, rows, func(offset ids.Offset, _ []byte, _ bool, _ []byte, err error) { invalid(lines[offset], err) })
		if err != nil {
			return err
		}
		batch.Reset()
		lines = lines[:0]
		return take(rows, decoder.Schema())
	}
	for {
		value, line, err := reader.Next()
		switch {
		case err == nil:
			batch.Add(nil, false, value)
			lines = append(lines, line)
		case errors.Is(err, io.EOF):
			return flush()
		case errors.As(err, new(*datafile.LineError)):
			invalid(line, err)
		default:
			return err
		}
		if batch.Bytes() >= batchBytes || len(lines)*len(s.columns) >= batchCells {
			if err := flush(); err != nil {
				return err
			}
		}
	}
}
