package datafile

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/charset"
)

// RowOptions say how to read a file of rows. The zero value finds all out.
type RowOptions struct {
	Separator   byte             // 0: found by the row that names the columns
	Columns     []string         // the names of the file's columns, where no row has them; an empty one is left out
	Skip        int              // lines at the beginning that are no rows
	HeaderFirst bool             // the first row is the header, whatever its shape
	Quote       byte             // 0 for a double quote
	Whole       bool             // the file is there, and can be looked at before it is read
	Encoding    charset.Encoding // of the file, for messages
	Repeats     bool             // the header may have a name twice
}

// Rows reads text with separators: rows of fields under a header that names their columns.
type Rows struct {
	in      *Lines
	enc     charset.Encoding
	reader  fieldReader
	header  header
	Columns []HeaderColumn
	raw     []byte // the row that is being read
	more    func() ([]byte, error)
	broken  error // of reading
}

// ErrNoHeader is the error of a file in which no row names a known column.
var ErrNoHeader = errors.New("the first line must name the columns")

// NewRows finds the header, among rows above it that name no column, such as titles. If names is nil, it finds the header by the shape of the rows.
// No columns: the file has no rows. Errors are
// ErrNoHeader and what is wrong with the header.
func NewRows(in *Lines, names *ColumnNames, o RowOptions) (*Rows, error) {
	r := &Rows{in: in, enc: o.Encoding}
	o.Quote = cmp.Or(o.Quote, '"')
	for range o.Skip {
		if _, _, err := in.next(); err != nil && !errors.Is(err, errTooLong) {
			return r, ignoreEOF(err)
		}
	}
	candidates := separators
	if o.Separator != 0 {
		candidates = string([]byte{o.Separator})
	}
	for {
		text, whole, err := in.sample(o.Whole)
		if err != nil {
			return nil, err
		}
		if line, _, _ := bytes.Cut(text, []byte("\n")); excelSeparator(bytes.TrimRight(line, "\r")) != 0 && len(line) < len(text) {
			if o.Separator == 0 {
				candidates = string([]byte{excelSeparator(bytes.TrimRight(line, "\r"))})
			}
			if _, _, err := in.next(); err != nil {
				return r, ignoreEOF(err)
			}
			continue
		}
		if len(bytes.TrimSpace(text)) == 0 && whole {
			return r, nil
		}
		if o.Columns != nil {
			r.header = *givenHeader(text, in, candidates, o.Quote, o.Columns, names)
			break
		}
		if len(text) == 0 {
			return nil, in.tooLong()
		}
		if names == nil {
			h, err := discoverHeader(text, in, candidates, o)
			if err != nil {
				return nil, err
			}
			r.header = *h
			break
		}
		if h := findHeader(text, in.limit, candidates, o.Quote, names); h != nil {
			s := splitSample{dialect: h.dialect}
			if h.Header > 1 {
				_ = s.split(text, in.limit) // Next reports a row with too many fields
				s.renumber(in.line)
			}
			r.header = *h
			r.header.Layout = LayoutAround(s.shapes, in.line+h.Header)
			break
		}
		if whole || countLineEnds(text, false) > mostAbove || in.end-in.start > in.limit {
			return nil, r.noHeader(text)
		}
		if err := in.fill(); err != nil {
			return nil, err
		}
	}
	r.reader = fieldReader{dialect: r.header.dialect}
	r.Columns = r.header.columns
	if !o.Repeats {
		if err := r.header.check(); err != nil {
			return nil, err
		}
	}
	if err := r.skipHeader(o.Columns != nil); err != nil {
		return nil, err
	}
	r.detectBackslashes()
	return r, nil
}

// detectBackslashes makes the backslash an escape character if more of the rows in memory are well-formed that way.
func (r *Rows) detectBackslashes() {
	r.in.finish()
	text := r.in.buf[r.in.start:r.in.end]
	if !hasEscapedQuote(text, r.reader.quote) {
		return
	}
	wellFormed := func(backslash bool) (n int) {
		s := splitSample{dialect: r.reader.dialect}
		s.backslash = backslash
		_ = s.rowsOf(text, r.in.limit, func(fields []Field, _ int64, malformed error) bool { // Next reports a row with too many fields
			if malformed == nil && len(fields) == len(r.Columns) {
				n++
			}
			return true
		})
		return n
	}
	r.reader.backslash = wellFormed(true) > wellFormed(false)
}

func ignoreEOF(err error) error {
	if isEOF(err) {
		return nil
	}
	return err
}

// noHeader says what the first line with something in it is.
func (r *Rows) noHeader(text []byte) error {
	in := linesOf(text, r.in.limit)
	for {
		line, number, err := in.next()
		if err != nil || len(bytes.TrimSpace(line)) > 0 {
			return fmt.Errorf("line %d: %w; no field of %q is a column name", r.in.line+number, ErrNoHeader, clip(line))
		}
	}
}

// skipHeader reads up to the end of the header.
func (r *Rows) skipHeader(given bool) error {
	for !given {
		line, number, err := r.in.next()
		if err != nil && !errors.Is(err, errTooLong) {
			return err
		}
		if number >= r.header.Header {
			_, err := r.reader.read(line, r.in.more)
			return err
		}
	}
	return nil
}

// givenHeader is that of a file without one: the separator is the one that makes as many fields as there are columns.
func givenHeader(text []byte, in *Lines, candidates string, quote byte, columns []string, names *ColumnNames) *header {
	h := &header{Layout: Layout{Header: in.line + 1}, dialect: dialect{separator: candidates[0], quote: quote}}
	fields := make([]Field, len(columns))
	for i, name := range columns {
		fields[i].Text = []byte(name)
	}
	h.columns = newHeader(fields, names).columns
	for i := range len(candidates) {
		rows, r := linesOf(text, in.limit), fieldReader{dialect: dialect{separator: candidates[i], quote: quote}}
		if line, _, err := rows.next(); err == nil {
			if f, err := r.read(line, rows.more); err == nil && len(f) == len(columns) {
				h.separator = candidates[i]
				break
			}
		}
	}
	return h
}

// Separator returns what stands between the fields.
func (r *Rows) Separator() byte { return r.reader.separator }

// Layout returns where the table starts.
func (r *Rows) Layout() Layout { return r.header.Layout }

// Next returns the fields of the next row that isn't empty, one for each column, and the number of its first line. They are valid until the
// next call. A *LineError tells of a row that can't be read: of those lines only the first is left out, as a quote that went wrong may have
// swallowed good rows. io.EOF ends.
func (r *Rows) Next() (fields []Field, line int64, err error) {
	for {
		row, number, err := r.in.next()
		switch {
		case errors.Is(err, errTooLong):
			return nil, number, badLine("exceeds the record size limit of %d bytes", r.in.limit)
		case err != nil:
			return nil, number, err
		case len(bytes.TrimSpace(row)) == 0:
			continue
		}
		fields, err := r.split(row)
		if err != nil && r.broken == nil && !r.reader.backslash && hasEscapedQuote(r.in.buf[r.in.start:][:len(r.raw)], r.reader.quote) {
			fields, err = r.splitEscaped()
		}
		if r.broken != nil {
			return nil, number, r.broken
		}
		if err != nil {
			err = r.explain(err, number)
			r.in.back()
			return nil, number, err
		}
		switch same, again := r.headerAgain(fields); {
		case fields == nil || same:
		case again:
			return nil, number, fmt.Errorf("line %d repeats the header in a different order, so several files were probably concatenated; send them separately", number)
		default:
			return fields, number, nil
		}
	}
}

// split returns the fields of the row that starts with a line.
func (r *Rows) split(line []byte) ([]Field, error) {
	if r.raw = line; r.more == nil {
		r.more = r.nextLine
	}
	fields, err := r.reader.read(line, r.more)
	if err == nil {
		err = r.enc.Check(r.raw)
	}
	if err != nil {
		return nil, err
	}
	return r.fit(fields)
}

// splitEscaped reads a malformed row again with backslash escapes, because the first escaped quote may be far into the file.
func (r *Rows) splitEscaped() ([]Field, error) {
	r.in.unread()
	line, _, _ := r.in.next() // it is in memory
	r.reader.backslash = true
	defer func() { r.reader.backslash = false }()
	return r.split(line)
}

// Preview calls f with the rows that are in memory already, up to the first that is cut there, until f returns false. They are read by Next
// afterwards all the same.
func (r *Rows) Preview(f func(fields []Field, line int64) bool) error {
	text, _, err := r.in.sample(false)
	if err != nil {
		return err
	}
	twin := *r
	twin.more = nil
	twin.in = linesOf(text, r.in.limit)
	twin.in.line = r.in.line
	twin.reader = fieldReader{dialect: r.reader.dialect}
	for {
		fields, line, err := twin.Next()
		var bad *LineError
		if errors.As(err, &bad) {
			continue
		}
		if err != nil {
			return ignoreEOF(err)
		}
		if !f(fields, line) {
			return nil
		}
	}
}

// nextLine adds the next line to the row.
func (r *Rows) nextLine() ([]byte, error) {
	longer, err := r.in.more()
	if err == nil {
		r.raw = longer
	} else if !isEOF(err) && !errors.Is(err, errTooLong) {
		r.broken = err
	}
	return longer, err
}

// fit returns as many fields as there are columns: what is empty beyond them is left out. nil: the row is empty.
func (r *Rows) fit(fields []Field) ([]Field, error) {
	last := len(fields)
	for last > 0 && len(bytes.TrimSpace(fields[last-1].Text)) == 0 && !fields[last-1].Quoted {
		last--
	}
	switch width := len(r.Columns); {
	case last == 0 && len(fields) > 1:
		return nil, nil
	case last > width || len(fields) < width:
		return nil, fmt.Errorf("%d fields, but the header has %d", len(fields), width)
	default:
		return fields[:width], nil
	}
}

// headerAgain tells whether a row is the header once more, as where files were joined, or pages printed; not the same: its columns are in another order. With
// one column it would be a value as any other.
func (r *Rows) headerAgain(fields []Field) (same, again bool) {
	same = len(fields) > 1
	for i, f := range fields {
		named := func(c HeaderColumn) bool { return c.Name == string(plainField(f.Text)) }
		if same = same && named(r.Columns[i]); !same && !slices.ContainsFunc(r.Columns, named) {
			return false, false
		}
	}
	for _, c := range r.Columns {
		if !same && !slices.ContainsFunc(fields, func(f Field) bool { return c.Name == string(plainField(f.Text)) }) {
			return false, false
		}
	}
	return same, len(fields) > 2 // two values may well be called as two columns are
}

// plainField is a field without blanks around it, and without the mark that the file began with whose first one it was.
func plainField(text []byte) []byte { return bytes.TrimSpace(bytes.TrimPrefix(text, []byte("\ufeff"))) }

// explain makes the error of a row one of its line.
func (r *Rows) explain(err error, line int64) error {
	var open openQuote
	switch {
	case errors.As(err, &open):
		before := r.raw[:min(open.at, len(r.raw))]
		at := line + countLineEnds(before, false)
		column := len(before) - max(bytes.LastIndexByte(before, '\n'), bytes.LastIndexByte(before, '\r'))
		return badLine("malformed CSV: the quote that opens in line %d, column %d is not closed", at, column)
	case errors.Is(err, charset.ErrInvalid):
		return &LineError{err}
	}
	return badLine("malformed CSV: %s", err)
}
