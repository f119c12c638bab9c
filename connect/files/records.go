package files

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"

	"github.com/millrace/millrace/connect"
	"github.com/millrace/millrace/internal/charset"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/datafile"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/record/jsonscan"
	"github.com/millrace/millrace/record/spelling"
)

// maxRecord bounds a record, bytes: what a node takes by default, with room for its envelope.
const maxRecord = 8<<20 - 64<<10

// records are those of a file, as JSON objects, or lines as they are.
type records interface {
	// next returns the next record, valid until the next call. A *datafile.LineError tells of one that can't be read, a *brokenFile that nothing more can be; io.EOF
	// ends.
	next() ([]byte, error)
	// skip passes over records.
	skip(n int64) error
	where() string // of the last record
	close()
}

// brokenFile is the error of a file that can't be read, or not to its end.
type brokenFile struct{ err error }

func (e *brokenFile) Error() string { return e.err.Error() }

// fileSpec says how a file is read.
type fileSpec struct {
	name     string
	columns  record.Schema // of the stream
	raw      bool          // lines as they are
	encoding charset.Encoding
	dates    record.DateOrder // that the stream states
	folders  []folderValue    // columns that the file's folders tell
}

// folderValue is a column's value from a folder's name, region=north.
type folderValue struct {
	column string
	json   []byte // value
}

func folderValues(folders string, columns record.Schema) []folderValue {
	var out []folderValue
	names := columnNames(columns)
	for part := range strings.SplitSeq(folders, "/") {
		name, value, ok := strings.Cut(part, "=")
		i := names.Find(unescape(name))
		if !ok || i < 0 {
			continue
		}
		v := folderValue{columns[i].Name, []byte("null")}
		if value != nullFolder {
			v.json = connect.AppendJSONText(nil, unescape(value))
		}
		out = append(out, v)
	}
	return out
}

// parquetMagic is what a Parquet file begins and ends with.
const parquetMagic = "PAR1"

// openRecords finds out what a file is, by how it begins, and reads it. Errors that aren't the reader's are a *brokenFile.
func openRecords(in io.Reader, spec fileSpec) (records, error) {
	begin := make([]byte, len(parquetMagic))
	n, err := io.ReadFull(in, begin)
	if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) && !errors.Is(err, io.EOF) {
		return nil, err
	}
	in = io.MultiReader(bytes.NewReader(begin[:n]), in)
	var out records
	if string(begin) == parquetMagic {
		out, err = newParquetRecords(in, spec)
	} else {
		out, err = newTextRecords(in, spec)
	}
	if _, local := errors.AsType[*fs.PathError](err); local { // the node's temporary file failed, which says nothing about this file
		return nil, fault.Wrap(fault.Unavailable, err, "copying %s to a temporary file", spec.name)
	} else if err != nil {
		return nil, &brokenFile{err}
	}
	return out, nil
}

func newTextRecords(in io.Reader, spec fileSpec) (records, error) {
	unpacked, err := datafile.Unpack(in)
	if err != nil {
		return nil, err
	}
	text, err := charset.NewReader(unpacked, spec.encoding)
	if err != nil {
		return nil, adviseEncoding(err)
	}
	lines := datafile.NewLines(text, maxRecord)
	if spec.raw {
		return &textRecords{read: lines.NextLine}, nil
	}
	names := columnNames(spec.columns)
	format, err := datafile.FindFormat(lines, spec.name, names)
	if err != nil {
		return nil, err
	}
	if !spec.encoding.Stated() {
		if err := lines.CheckStart(spec.encoding, true); err != nil {
			return nil, adviseEncoding(err)
		}
	}
	if format == datafile.JSON {
		docs := datafile.NewDocuments(lines, names, spec.encoding, formats.NewJSONChecker())
		return &textRecords{read: func() ([]byte, int64, error) {
			value, line, err := docs.Next()
			if err != nil || len(spec.folders) == 0 {
				return value, line, err
			}
			return addFolders(value, spec.folders), line, nil
		}}, nil
	}
	return newCSVRecords(lines, names, spec)
}

// columnNames finds columns by the names that files have for them.
func columnNames(columns record.Schema) *datafile.ColumnNames {
	names := make([]string, len(columns))
	for i, c := range columns {
		names[i] = c.Name
	}
	return datafile.NewColumnNames(names)
}

// addFolders adds the columns that an object lacks.
func addFolders(object []byte, folders []folderValue) []byte {
	var has []string
	datafile.Names(object, func(name []byte) { has = append(has, string(name)) })
	out := []byte{'{'}
	for _, f := range folders {
		if !slices.Contains(has, f.column) {
			out = append(append(connect.AppendJSONText(out, f.column), ':'), f.json...)
			out = append(out, ',')
		}
	}
	rest := bytes.TrimLeft(object[1:], " \t\r\n")
	if rest[0] == '}' {
		out = bytes.TrimSuffix(out, []byte{','})
	}
	return append(out, rest...)
}

// textRecords are those of a text file.
type textRecords struct {
	read func() ([]byte, int64, error)
	line int64
}

func (r *textRecords) next() ([]byte, error) {
	value, line, err := r.read()
	r.line = line
	var bad *datafile.LineError
	if err != nil && !errors.Is(err, io.EOF) && !errors.As(err, &bad) {
		return value, &brokenFile{adviseEncoding(err)}
	}
	return value, adviseEncoding(err)
}

func (r *textRecords) skip(n int64) error {
	var bad *datafile.LineError
	for ; n > 0; n-- {
		if _, err := r.next(); err != nil && !errors.As(err, &bad) {
			return err
		}
	}
	return nil
}

func (r *textRecords) where() string { return fmt.Sprintf("line %d", r.line) }

func (r *textRecords) close() {}

// cells writes the fields of a file as JSON.
type cells struct {
	columns []record.Field // what those of the file are to the stream
	reading record.Reading // how the file's beginning writes numbers and dates; where it doesn't show, the stream says what is meant
	quoted  bool           // all fields are in quotes, which mean nothing then
}

func newCells(rows *datafile.Rows, columns []record.Field, dates record.DateOrder) (*cells, error) {
	c := &cells{columns: columns}
	found, err := spelling.Of(rows, columns, record.Reading{Order: dates}, nil)
	if err != nil {
		return nil, err
	}
	switch numbers := found.Numbers; {
	case numbers.First != "" && numbers.Second == "":
		c.reading.Decimal = ','
	case numbers.Second != "" && numbers.First == "":
		c.reading.Decimal = '.'
	}
	switch dates := found.Dates; {
	case dates.First != "" && dates.Second == "":
		c.reading.Order = record.DayFirst
	case dates.Second != "" && dates.First == "":
		c.reading.Order = record.MonthFirst
	}
	bare, needless := false, false
	err = rows.Preview(func(fields []datafile.Field, _ int64) bool {
		for i, f := range fields {
			bare = bare || !f.Quoted
			needless = needless || f.Quoted && len(f.Text) > 0 && (spelling.IsNumber(columns[i].Type) || spelling.IsTime(columns[i].Type))
		}
		return !bare
	})
	c.quoted = needless && !bare
	return c, err
}

// append appends a field: what JSON has for the column's type as that, else a text, of which the stream reads what it means.
func (c *cells) append(dst []byte, i int, f datafile.Field) []byte {
	t := c.columns[i].Type
	if len(f.Text) == 0 && (!f.Quoted || c.quoted || t != record.Text) {
		return append(dst, "null"...)
	}
	if c.spelled(t, f.Text) {
		if v, err := c.reading.Parse(c.columns[i], string(bytes.TrimSpace(f.Text))); err == nil {
			return record.AppendJSONValue(dst, v)
		}
	}
	switch {
	case t.IsArray() && f.Text[0] == '{': // PostgreSQL's form, of which {} is also an object of JSON
	case t != record.Text && t != record.Unknown && t != record.Bytea && jsonscan.IsValid(f.Text, false):
		return append(dst, f.Text...)
	}
	return record.AppendJSONValue(dst, record.Value{Type: record.Text, Bytes: f.Text})
}

// spelled tells whether a value is written in a way of the file's own.
func (c *cells) spelled(t record.Type, text []byte) bool {
	switch {
	case spelling.IsNumber(t) && c.reading.Decimal != 0:
		return !spelling.IsJSONNumber(text) || c.reading.Decimal == ',' && bytes.IndexByte(text, '.') >= 0
	case spelling.IsTime(t) && c.reading.Order != record.OrderByValue:
		return !spelling.IsJSONNumber(text)
	}
	return false
}

// newCSVRecords makes JSON objects of rows.
func newCSVRecords(lines *datafile.Lines, names *datafile.ColumnNames, spec fileSpec) (records, error) {
	rows, err := datafile.NewRows(lines, names, datafile.RowOptions{Whole: true, Encoding: spec.encoding})
	if err != nil {
		return nil, err
	}
	keys, columns := make([][]byte, len(rows.Columns)), make([]record.Field, len(rows.Columns))
	folders := spec.folders
	for i, c := range rows.Columns {
		name := c.Name
		if c.Known >= 0 {
			name = spec.columns[c.Known].Name
			columns[i] = spec.columns[c.Known]
		}
		if name != "" {
			keys[i] = append(connect.AppendJSONText(nil, name), ':')
		}
		folders = slices.DeleteFunc(slices.Clone(folders), func(f folderValue) bool { return f.column == name })
	}
	if len(rows.Columns) == 0 {
		return &textRecords{read: func() ([]byte, int64, error) { return nil, 0, io.EOF }}, nil
	}
	cells, err := newCells(rows, columns, spec.dates)
	if err != nil {
		return nil, err
	}
	var out []byte
	layout := rows.Layout()
	return &textRecords{read: func() ([]byte, int64, error) {
		fields, line, err := rows.Next()
		if errors.Is(err, io.EOF) && layout.DataAbove { // reported last, because stored positions count the records after the header
			layout.DataAbove = false
			return nil, layout.Header, &datafile.LineError{Err: fmt.Errorf("the %d rows above this header were not read; move the header to the top", layout.Titles)}
		}
		if err != nil {
			return nil, line, err
		}
		out = append(out[:0], '{')
		for i, f := range fields {
			if keys[i] == nil {
				continue
			}
			out = append(out, keys[i]...)
			out = append(cells.append(out, i, f), ',')
		}
		for _, f := range folders {
			out = append(append(connect.AppendJSONText(out, f.column), ':'), f.json...)
			out = append(out, ',')
		}
		return append(bytes.TrimSuffix(out, []byte{','}), '}'), line, nil
	}}, nil
}

// adviseEncoding adds the remedy to the error of text that is not in its encoding.
func adviseEncoding(err error) error {
	if !errors.Is(err, charset.ErrInvalid) {
		return err
	}
	if bad, ok := errors.AsType[*datafile.LineError](err); ok {
		return &datafile.LineError{Err: adviseEncoding(bad.Err)}
	}
	return fmt.Errorf("%w; set the option encoding, such as %s", err, charset.Example(err))
}
