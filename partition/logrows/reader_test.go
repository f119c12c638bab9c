package logrows

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"testing"

	"github.com/millrace/millrace/dataflow/columnscan"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
)

var stream = &streamv1.Stream{Id: 7, Name: "s", Format: "json", Columns: []*millracev1.Column{{Name: "n", Type: "bigint"}}}

func newBatch(base ids.Offset, records ...string) logformat.Batch {
	var b formats.BatchBuilder
	for _, r := range records {
		b.Add(nil, false, []byte(r))
	}
	return logformat.Batch{BaseOffset: base, Visible: base, Count: uint32(len(records)), Tick: 1, Payload: b.Payload()}
}

// oneFile is a log's only column file.
type oneFile struct {
	data []byte
	end  ids.Offset
}

func (f oneFile) Next(after ids.Offset, fn func(io.ReaderAt, int64) error) (ids.Offset, error) {
	if after >= f.end {
		return 0, nil
	}
	return f.end, fn(bytes.NewReader(f.data), int64(len(f.data)))
}

func buildFile(t *testing.T, batches ...logformat.Batch) (f oneFile) {
	t.Helper()
	builder := columnscan.NewBuilder(stream, columnscan.Limits{Rows: 100, Bytes: 1 << 20}, nil, func() {})
	builder.Begin(0)
	for _, b := range batches {
		raw := func() ([]byte, error) { return b.Payload, nil }
		if _, err := builder.Add(&columnscan.Batch{Meta: b.Meta(0), Visible: b.Visible, Count: int(b.Count), Raw: raw}); err != nil {
			t.Fatal(err)
		}
		f.end = b.BaseOffset + ids.Offset(b.Count)
	}
	var err error
	if f.data, _, err = builder.Finish(f.end, true); err != nil {
		t.Fatal(err)
	}
	return f
}

func TestReaderChoosesBetweenFileAndPayload(t *testing.T) {
	valid, mixed := newBatch(0, `{"n":1}`, `{"n":2}`), newBatch(2, `{"n":3}`, `{`)
	file := buildFile(t, valid, mixed)
	transactional, trimmed, unreadable := valid, newBatch(0, `{"n":2}`), newBatch(4)
	transactional.Transactional, trimmed.Trimmed = true, 1
	unreadable.Rebuild = func() ([]byte, error) { return nil, errors.New("damaged") }
	for _, c := range []struct {
		name         string
		batch        logformat.Batch
		wantsInvalid bool

		rows                 []int64
		invalid              int
		fromFile, unreadable bool
	}{
		{name: "in the file", batch: valid, wantsInvalid: true, rows: []int64{1, 2}, fromFile: true},
		{name: "after the file", batch: newBatch(4, `{"n":5}`), rows: []int64{5}},
		{name: "in a transaction", batch: transactional, rows: []int64{1, 2}},
		{name: "trimmed", batch: trimmed, rows: []int64{2}},
		{name: "invalid record ignored", batch: mixed, rows: []int64{3}, fromFile: true},
		{name: "invalid record wanted", batch: mixed, wantsInvalid: true, rows: []int64{3}, invalid: 1},
		{name: "unreadable", batch: unreadable, unreadable: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			dec, err := formats.NewDecoder(stream, []string{"n"})
			if err != nil {
				t.Fatal(err)
			}
			r, out, invalid := Reader{Decoder: dec, Buffer: &Buffer{}}, record.NewDelta(dec.Schema(), 0), 0
			if c.wantsInvalid {
				r.Invalid = func(ids.Offset, []byte, bool, []byte, error) { invalid++ }
			}
			r.OpenFiles(file, 0)
			defer r.CloseFiles()
			res, err := r.Append(&c.batch, out)
			if res.FromFile != c.fromFile || res.Unreadable != c.unreadable || (err != nil) != c.unreadable {
				t.Errorf("got %+v and error %v", res, err)
			}
			if rows := out.Cols[0].Ints[:out.N]; !slices.Equal(rows, c.rows) || invalid != c.invalid {
				t.Errorf("got rows %v and %d invalid records, want %v and %d", rows, invalid, c.rows, c.invalid)
			}
		})
	}
}
