package fileload

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/datafile"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/record/infer"
)

// Reader returns the records of files in the format of a stream.
type Reader struct {
	ctx   context.Context
	files []File
	o     *Options
	def   *streamv1.Stream
	table *Table // nil unless the stream was inferred from the files

	names   []string // of the stream's columns
	index   map[string]int
	finder  *datafile.ColumnNames
	columns []target
	unknown target // for the values that fill no column

	nextPart func() (*part, error, bool)
	stop     func()
	part     *part
	name     string // of the last part
	several  bool

	bound      []int    // for each name of the part, its column or -1
	position   []int    // for each column, its name in the part or -1
	keys       [][]byte // for each name of the part, its JSON key with a colon; nil if it is skipped
	rewrite    bool     // the part's JSON objects cannot be stored as they are
	watchDates bool     // the first records of the part left a date column empty, so a later one may need rewriting
	allQuoted  bool     // the CSV file quotes every field, so "" is NULL
	toCSV      bool     // the part's rows are written as CSV, not as JSON
	transcoder *Transcoder

	evidence []*infer.Column // for each column, how the files spell its values
	surveyed bool            // the evidence covers all records
	explicit bool            // options change how values are read

	checked      int // JSON records
	warnedFields bool
	value, cell  []byte
}

// target is a column of the stream.
type target struct {
	record.Field
	reading record.Reading
	zone    *time.Location // see Options.Zone; nil for other types
}

// NewReader returns a reader of files for an existing stream. It fails before the first record if a file's header does not fit the stream, if
// a file has a row of totals, or if its first records have dates or numbers that no value in any of the files disambiguates. Only a single file
// may be a pipe.
func NewReader(ctx context.Context, files []File, def *streamv1.Stream, o Options) (*Reader, error) {
	return newReader(ctx, files, def, o.prepared(), nil)
}

// NewReader returns a reader of the table's files for the stream that Statement has created.
func (t *Table) NewReader(ctx context.Context, def *streamv1.Stream) (*Reader, error) {
	o := t.o.prepared()
	o.Warn = func(string) {} // Infer has reported everything
	return newReader(ctx, t.files, def, o, t)
}

func newReader(ctx context.Context, files []File, def *streamv1.Stream, o *Options, t *Table) (*Reader, error) {
	def = formats.Stored(def)
	r := &Reader{ctx: ctx, files: files, o: o, def: def, table: t, index: map[string]int{}, surveyed: t != nil}
	unchecked := false // for rows of totals
	switch {
	case o.totals != refuseTotals:
	case slices.ContainsFunc(files, File.IsPipe):
		o.totals = rejectTotals
	default: // Infer or checkTotals refuses them, so the other passes need not search
		o.totals, unchecked = keepTotals, t == nil
	}
	stated := &o.infer.Stated
	r.explicit = *stated != record.Reading{} || o.null != nil
	if stated.Order == record.OrderByValue {
		stated.Order, _ = record.ParseDateOrder(def.Reading.GetDateOrder())
	}
	if stated.Unit == record.UnitBySize {
		stated.Unit, _ = record.ParseTimeUnit(def.Reading.GetTimeUnit())
	}
	for i, c := range def.Columns {
		column := target{Field: record.Field{Name: c.Name}, reading: *stated}
		column.Type, _ = record.ParseType(c.Type)
		column.Declared, _ = record.ParseDeclared(c.Declared)
		if column.Type == record.TimestampTZ && o.Zone != nil {
			column.zone, r.explicit = o.Zone, true
		}
		r.names, r.index[c.Name], r.columns, r.evidence = append(r.names, c.Name), i, append(r.columns, column), append(r.evidence, &infer.Column{})
	}
	r.unknown.Type = record.Text
	r.finder = datafile.NewColumnNames(r.names)
	if t != nil {
		if err := r.adoptSpelling(t); err != nil {
			return nil, err
		}
	}
	r.nextPart, r.stop = iter.Pull2(r.walker(o).parts(files))
	err := r.advance()
	if err == nil && r.several && t == nil && !files[0].IsPipe() {
		err = r.checkAllParts()
	}
	if err == nil && unchecked && (r.several || r.part.hasHeader) {
		err = r.checkTotals()
	}
	if err != nil && !errors.Is(err, io.EOF) {
		r.Close()
		return nil, err
	}
	return r, nil
}

func (r *Reader) walker(o *Options) *walker {
	w := &walker{ctx: r.ctx, o: o, raw: r.def.Format == formats.Raw}
	if r.table == nil { // otherwise the files must be read as they were for the inference
		w.columns = r.finder
	}
	return w
}

// checkAllParts starts to read each part, so that a file that does not fit is refused before any record is returned.
func (r *Reader) checkAllParts() error {
	twin := r.twin()
	for p, err := range r.walker(twin.o).parts(r.files) {
		if err == nil {
			err = inFile(p.name, twin.begin(p))
		}
		if err != nil {
			return r.adviseHeader(err)
		}
	}
	r.columns, r.evidence, r.surveyed = twin.columns, twin.evidence, twin.surveyed
	return nil
}

// twin returns a reader for an additional pass, which does not disturb the current part.
func (r *Reader) twin() *Reader {
	twin := *r
	twin.o, twin.bound, twin.position, twin.keys = r.o.silent(), nil, nil, nil
	return &twin
}

// Close releases the current file.
func (r *Reader) Close() { r.stop() }

// File returns the name of the file, or of the member of an archive, that the last record came from.
func (r *Reader) File() string { return r.name }

// Several reports whether the records come from more than one file or member.
func (r *Reader) Several() bool { return r.several }

// Next returns the next record, which is valid until the next call, and the number of its line or row. After a *datafile.LineError, the other
// records can still be read. It returns io.EOF after the last record.
func (r *Reader) Next() (value []byte, line int64, err error) {
	for {
		if r.part == nil {
			if err := r.advance(); err != nil {
				return nil, 0, err
			}
		}
		p := r.part
		if err = p.next(); err == nil {
			value, err = r.convert(p)
		}
		switch {
		case err == nil || isBadLine(err):
			return value, p.at.Line, err
		case !errors.Is(err, io.EOF):
			return nil, p.at.Line, inFile(p.name, err)
		}
		r.part = nil
	}
}

// advance starts the next part.
func (r *Reader) advance() error {
	p, err, ok := r.nextPart()
	if !ok {
		return io.EOF
	}
	if err != nil {
		return r.adviseHeader(err)
	}
	r.part, r.name, r.several = p, p.name, p.w.several
	return inFile(p.name, r.begin(p))
}

func (r *Reader) adviseHeader(err error) error {
	if !errors.Is(err, datafile.ErrNoHeader) {
		return err
	}
	return fmt.Errorf("%w of stream %q, which has %s; for a file without a header, list its columns: %s",
		err, r.def.Name, strings.Join(r.names, ", "), r.o.option("columns", strings.Join(r.names, ",")))
}

// begin binds a part's header, and looks at its first records.
func (r *Reader) begin(p *part) (err error) {
	r.transcoder, r.allQuoted, r.toCSV = nil, false, p.hasHeader && !p.at.Row && r.def.Format != formats.JSON
	r.rewrite = r.table != nil || r.explicit || p.declared != nil || len(p.partitions) > 0
	if r.def.Format == formats.Raw && !p.hasHeader {
		return nil
	}
	from := formats.JSON
	if r.toCSV {
		from = formats.CSV
	}
	if from != r.def.Format && !(p.at.Row && r.def.Format == formats.Raw) {
		if r.transcoder, err = newTranscoderTo(r.def, from); err != nil {
			return err
		}
	}
	if p.hasHeader || p.declared != nil {
		p.splitHeader()
		if err := r.bind(p); err != nil {
			return err
		}
		if r.table == nil && r.def.Format != formats.Raw {
			if err := r.checkHeader(p); err != nil {
				return err
			}
		}
	}
	for i := range p.declared {
		if at := r.bound[i]; at >= 0 && p.want != nil && r.table == nil {
			p.want(i, r.columns[at].Type)
		}
	}
	if p.preview == nil {
		return nil
	}
	if err := r.previewPart(p); err != nil || r.table != nil {
		return err
	}
	if err := r.resolveSpelling(false); err != nil && (p.hasHeader || !r.o.KeepAmbiguous) {
		return err
	}
	return nil
}

// bind maps the current names of a part to the stream's columns.
func (r *Reader) bind(p *part) (err error) {
	p.changed = false
	switch {
	case r.table != nil:
		r.bound = r.bound[:0]
		for _, h := range headingsOf(p.names) {
			at, ok := r.table.byHeading[h]
			if !ok {
				return fmt.Errorf("the file has changed since its columns were inferred: it now has the column %.100q", h.name)
			}
			if at >= 0 {
				if at, ok = r.index[r.table.Columns[at].Name]; !ok {
					return fmt.Errorf("stream %q has no column for %.100q", r.def.Name, h.name)
				}
			}
			r.bound = append(r.bound, at)
		}
	case r.def.Format == formats.Raw && p.at.Row:
		r.bound = slices.Repeat([]int{-1}, len(p.names))
	default:
		if r.bound, err = r.match(p); err != nil {
			return err
		}
	}
	r.position, r.keys = slices.Repeat([]int{-1}, len(r.columns)), r.keys[:0]
	for i, at := range r.bound {
		name := p.names[i]
		if at >= 0 {
			r.rewrite = r.rewrite || !strings.EqualFold(name, r.names[at])
			name, r.position[at] = r.names[at], i
		}
		if r.keys = append(r.keys, nil); name != "" || !p.hasHeader && r.table == nil {
			r.keys[i] = appendKey(nil, name)
		}
	}
	return nil
}
