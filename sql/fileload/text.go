package fileload

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"unicode/utf8"

	"github.com/millrace/millrace/internal/charset"
	"github.com/millrace/millrace/record/datafile"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/record/infer"
)

// text reads CSV or JSON.
func (w *walker) text(s source, plain io.Reader, compressed bool) error {
	text, err := charset.NewReader(bufio.NewReader(plain), w.o.encoding)
	if err != nil {
		return w.adviseEncoding(err)
	}
	if compressed || s.Size > chunkBytes {
		ahead := newReadAhead(w.ctx, text)
		if text = ahead; s.IsPipe() {
			defer ahead.abandon()
		} else {
			defer ahead.close()
		}
	}
	size := int64(chunkBytes)
	if !compressed && !s.IsPipe() {
		size = utf8.UTFMax * min(s.Size, size) // the text may grow in UTF-8
	}
	in := datafile.NewLinesSize(text, w.o.MaxRecord, size)
	in.Strict = w.columns == nil
	format := w.o.format
	if format == "" {
		if format, err = datafile.FindFormat(in, s.Name, w.columns); err != nil {
			return err
		}
	}
	if !w.o.encoding.Stated() {
		if err := in.CheckStart(w.o.encoding, !s.IsPipe()); err != nil {
			return w.adviseEncoding(err)
		}
	}
	switch {
	case w.raw && format != datafile.JSON && w.o.format == "":
		p := &part{lines: true}
		p.read = func() (err error) {
			p.object, p.at.Line, err = in.NextLine()
			return err
		}
		return w.emit(s, p)
	case format == datafile.CSV:
		return w.csv(s, in)
	}
	return w.json(s, in)
}

// adviseEncoding adds the remedy to the error of text that is not in its encoding.
func (w *walker) adviseEncoding(err error) error {
	if err == nil || !errors.Is(err, charset.ErrInvalid) {
		return err
	}
	if bad, ok := errors.AsType[*datafile.LineError](err); ok {
		return &datafile.LineError{Err: w.adviseEncoding(bad.Err)}
	}
	return fmt.Errorf("%w; specify the file's encoding, such as %s (or utf-8 to skip only the invalid lines)", err, w.o.option("encoding", charset.Example(err)))
}

// adviseHeader adds the remedy to the error of a table whose first row is data.
func (w *walker) adviseHeader(err error) error {
	if !errors.Is(err, datafile.ErrDataFirst) {
		return err
	}
	return fmt.Errorf("%w; name the columns with %s, and add %s if that row is a header", err, w.o.option("columns", "a,b,c"), w.o.option("skip", "1"))
}

// reviewLayout reports the rows above the header, and fails if they look like data.
func (w *walker) reviewLayout(s source, l datafile.Layout, inSheet bool) error {
	header := infer.Position{Line: l.Header, Row: inSheet}
	skipTo := func(line int64) string { return w.o.option("skip", fmt.Sprint(line-1)) }
	if l.DataAbove {
		return fmt.Errorf("%s has column names, but the rows above it look like data; move the header to the top, or specify %s to omit those rows, or %s if there is no header",
			header, skipTo(l.Header), w.o.option("columns", "a,b,c"))
	}
	if l.Titles > 0 {
		remedy := ""
		if w.columns == nil && w.o.rows.Skip == 0 {
			remedy = "; if the first row has the names, specify " + skipTo(1)
		}
		w.warn(s, "the column names are in %s, and the text above it is skipped%s", header, remedy)
	}
	if l.Rival > 0 {
		w.warn(s, "the column names are read from %s; if they are in %s, specify %s", header, infer.Position{Line: l.Rival, Row: inSheet}, skipTo(l.Rival))
	}
	return nil
}

// mustBeTable reports whether only its content can show that a source is a data file.
func (w *walker) mustBeTable(s source) bool {
	return s.unknownExtension && w.o.format == "" && w.o.rows.Separator == 0 && w.o.rows.Columns == nil
}

// isTable tells delimited data from prose.
func isTable(rows *datafile.Rows) (found bool) {
	if len(rows.Columns) < 2 {
		return len(rows.Columns) == 0 || rows.Columns[0].Known >= 0
	}
	err := rows.Preview(func([]datafile.Field, int64) bool {
		found = true
		return false
	})
	return found || err != nil || rows.Columns[0].Known >= 0
}

func (w *walker) csv(s source, in *datafile.Lines) error {
	w.warnUnused(s, "CSV")
	o := w.o.rows
	o.Whole, o.Encoding, o.Repeats = !s.IsPipe(), w.o.encoding, true
	rows, err := datafile.NewRows(in, w.columns, o)
	if w.mustBeTable(s) && (errors.Is(err, datafile.ErrNoHeader) || err == nil && !isTable(rows)) {
		return fmt.Errorf("the file is not a table, and %w; to load it all the same, specify %s", errNoDataFiles, w.o.option("format", "csv"))
	}
	if err != nil || len(rows.Columns) == 0 {
		return w.adviseHeader(err)
	}
	if err := w.reviewLayout(s, rows.Layout(), false); err != nil {
		return err
	}
	p := &part{hasHeader: true, headerLine: rows.Layout().Header, semicolons: rows.Separator() == ';'}
	names := make([]string, len(rows.Columns))
	for i, c := range rows.Columns {
		names[i] = c.Name
	}
	p.setHeader(names)
	take := func(fields []datafile.Field, line int64) {
		p.at.Line, p.cells = line, slices.Grow(p.cells[:0], len(fields))[:len(fields)]
		for i := range fields {
			c, f := &p.cells[i], &fields[i]
			c.kind, c.text, c.quoted = infer.Untyped, f.Text, f.Quoted
			if !f.Quoted && (len(f.Text) == 0 || w.isNull(f.Text)) {
				c.kind = infer.Null
			}
		}
	}
	p.read = func() error {
		fields, line, err := rows.Next()
		take(fields, line)
		return w.adviseEncoding(err)
	}
	p.preview = func(f func()) error {
		return rows.Preview(func(fields []datafile.Field, line int64) bool {
			take(fields, line)
			f()
			return true
		})
	}
	return w.emit(s, p)
}

func (w *walker) json(s source, in *datafile.Lines) error {
	if !w.several && (w.o.rows.Separator != 0 || w.o.rows.Columns != nil) {
		return errors.New("the options for the delimiter and the column names apply to delimited files, but the input is JSON")
	}
	w.warnUnused(s, "JSON")
	columns := w.columns
	if columns == nil {
		name, others, found, err := datafile.FindEnvelope(in)
		if err != nil {
			return err
		}
		if found {
			columns = datafile.NewColumnNames(nil)
		}
		if found && others {
			w.warn(s, "the records are the elements of %.100q, and the other fields of the enclosing object are skipped", name)
		}
	}
	documents := datafile.NewDocuments(in, columns, w.o.encoding, newJSONCheck())
	p := &part{}
	p.read = func() (err error) {
		p.object, p.at.Line, err = documents.Next()
		return w.adviseEncoding(err)
	}
	p.preview = func(f func()) error {
		return documents.Preview(func(value []byte, line int64) {
			p.object, p.at.Line = value, line
			f()
		})
	}
	return w.emit(s, p)
}

// newJSONCheck returns a function that checks that a line is a JSON value. A value that is not an object is well-formed, although no stream
// can decode it.
func newJSONCheck() func(line []byte) error {
	checkObject := formats.NewJSONChecker()
	return func(line []byte) error {
		err := checkObject(line)
		if err == nil {
			return nil
		}
		if trimmed := bytes.TrimSpace(line); len(trimmed) > 0 && trimmed[0] != '{' && json.Valid(line) && utf8.Valid(line) {
			return nil
		}
		return err
	}
}

func badLine(format string, args ...any) error {
	return &datafile.LineError{Err: fmt.Errorf(format, args...)}
}

func isBadLine(err error) bool {
	_, bad := errors.AsType[*datafile.LineError](err)
	return bad
}
