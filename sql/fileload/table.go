package fileload

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/charset"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/datafile"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/record/infer"
	"github.com/millrace/millrace/sql/syntax"
)

const (
	// maxHeadings bounds the distinct names that the files may have for their columns, and maxHeadingBytes their total size.
	maxHeadings     = 4 * maxColumns
	maxHeadingBytes = 4 << 20
	// maxMalformedStart is the number of malformed lines after which a file without a valid one is refused.
	maxMalformedStart = 1000
)

// ErrNoValues is the error of Infer for input without records or without fields.
var ErrNoValues = fault.New(fault.Invalid, "the input has no values from which to infer columns")

// Column is an inferred column.
type Column struct {
	record.Field
	Source string // its name in the first file that has it

	inferred record.Type // to which reading applies; the caller may change Field
	reading  record.Reading
}

// Table describes a stream that holds the records of some files.
type Table struct {
	Columns   []Column
	EventTime string   // the column of the WATERMARK clause, or empty
	Records   int64    // that are well-formed
	Malformed int64    // lines, which a Reader reports one by one
	Notes     []string // decisions that the user may want to change, with the options that do so

	files     []File
	o         Options
	event     infer.EventTime
	byHeading map[heading]int // -1 for an empty column without a name
}

// inference is the state of Infer.
type inference struct {
	*Table
	o            *Options
	evidence     []*infer.Column
	sources      []string
	byName       map[string]int
	headingBytes int
	declared     bool  // some file has a schema
	firstError   error // of a malformed line
}

// Infer reads all records of the files, none of which may be a pipe, and returns the table that holds them.
func Infer(ctx context.Context, files []File, o Options) (*Table, error) {
	if slices.ContainsFunc(files, File.IsPipe) {
		return nil, fault.New(fault.Internal, "columns cannot be inferred from a pipe")
	}
	t := &Table{files: files, o: o, byHeading: map[heading]int{}}
	o.Progress = nil
	in := &inference{Table: t, o: o.prepared(), byName: map[string]int{}}
	for p, err := range (&walker{ctx: ctx, o: in.o}).parts(files) {
		if err == nil {
			err = inFile(p.name, in.observe(p))
		}
		if err != nil {
			return nil, err
		}
	}
	if t.Malformed > t.Records {
		return nil, in.firstError
	}
	if in.decide(); len(t.Columns) == 0 || t.Records == 0 && !in.declared {
		return nil, ErrNoValues
	}
	if len(t.Columns) > maxColumns {
		return nil, errTooManyColumns
	}
	return t, nil
}

// observe adds the records of a part to the evidence.
func (in *inference) observe(p *part) (err error) {
	var bound []int
	if p.hasHeader || p.declared != nil {
		p.splitHeader()
		if bound, err = in.bind(p); err != nil {
			return err
		}
	}
	for {
		if err = p.next(); err == nil {
			err = p.split()
		}
		switch {
		case err == nil:
		case errors.Is(err, io.EOF):
			return nil
		case !isBadLine(err):
			return err
		default:
			if err := in.malformed(p, err); err != nil {
				return err
			}
			continue
		}
		if p.changed {
			if bound, err = in.bind(p); err != nil {
				return err
			}
		}
		in.Records++
		for i, c := range p.cells {
			in.evidence[bound[i]].Observe(c.kind, c.text, p.at, in.o.infer.Stated.Order)
		}
	}
}

// malformed counts a malformed line. It returns an error if the line shows that the whole file is misread.
func (in *inference) malformed(p *part, cause error) error {
	in.Malformed++
	fatal := errors.Is(cause, datafile.ErrTooManyFields) || errors.Is(cause, charset.ErrInvalid) && !in.o.encoding.Stated()
	if !fatal && in.firstError != nil && (in.Records > 0 || in.Malformed < maxMalformedStart) {
		return nil
	}
	// The message is copied, because a caller must not take the error for that of one line.
	err := fmt.Errorf("%s: %v", infer.Position{Line: p.at.Line, Row: p.at.Row}, cause)
	if fatal || in.firstError != nil {
		return err
	}
	remedy := ""
	if p.hasHeader {
		remedy = fmt.Sprintf("; if the file was misread, specify %s, %s or %s", in.o.option("skip", "N"), in.o.option("delimiter", "CHARACTER"), in.o.option("quote", "none"))
	}
	in.firstError = inFile(p.name, fmt.Errorf("most records are malformed; %w%s", err, remedy))
	return nil
}

// bind returns the column for each name of a part, and adds the columns that are new.
func (in *inference) bind(p *part) ([]int, error) {
	if len(p.names) > maxHeadings {
		return nil, errTooManyColumns
	}
	p.changed = false
	headings, bound, used := headingsOf(p.names), make([]int, len(p.names)), make(map[int]bool, len(p.names))
	var fresh []int
	for i, h := range headings {
		if at, ok := in.byHeading[h]; ok && !used[at] {
			bound[i], used[at] = at, true
		} else {
			fresh = append(fresh, i)
		}
	}
	var names []string
	if len(fresh) > 0 {
		names = columnNames(p.names)
	}
	for _, i := range fresh {
		shared, known := in.byHeading[headings[i]]
		at, exists := in.byName[names[i]]
		if known || !exists || used[at] {
			c := &infer.Column{}
			if known { // "ID" and "id" shared a column until they appeared together, so its evidence covers both
				*c = *in.evidence[shared]
			}
			c.Name = infer.UniqueName(names[i], func(name string) bool { _, taken := in.byName[name]; return taken })
			at = len(in.evidence)
			in.evidence, in.sources, in.byName[c.Name] = append(in.evidence, c), append(in.sources, p.names[i]), at
		}
		bound[i], used[at], in.byHeading[headings[i]] = at, true, at
		if in.headingBytes += len(p.names[i]); len(in.byHeading) > maxHeadings || in.headingBytes > maxHeadingBytes {
			return nil, errTooManyColumns
		}
	}
	for i, at := range bound {
		var declared record.Field
		if i < min(p.own, len(p.declared)) {
			declared, in.declared = p.declared[i], true
		}
		in.evidence[at].Declare(declared)
		in.evidence[at].Semicolons = in.evidence[at].Semicolons || p.semicolons
	}
	return bound, nil
}

// decide turns the evidence into the table.
func (in *inference) decide() {
	decisions, summary := infer.Decide(in.evidence, in.o.infer)
	if summary != "" {
		in.Notes = append(in.Notes, summary)
	}
	kept := make([]int, len(decisions))
	for i, d := range decisions {
		if in.sources[i] == "" && in.evidence[i].Empty() {
			kept[i] = -1
			continue
		}
		kept[i], in.Columns = len(in.Columns), append(in.Columns, Column{d.Field, in.sources[i], d.Field.Type, d.Reading})
		if d.Note != "" && len(in.Notes) < maxWarnings {
			in.Notes = append(in.Notes, d.Note)
		}
	}
	for h, at := range in.byHeading {
		in.byHeading[h] = kept[at]
	}
	in.event = infer.ChooseEventTime(decisions, in.Records, in.o.infer)
	if in.EventTime = in.event.Column; in.EventTime != "" && in.event.Delay != infer.DefaultDelay {
		in.Notes = append(in.Notes, fmt.Sprintf("the records are not sorted by %q, so the watermark delay is %s, which keeps windows from dropping any of them as late",
			in.EventTime, in.event.Delay))
	}
}

// Statement returns the CREATE STREAM statement for the table, on one line and without a semicolon.
func (t *Table) Statement(name string) string {
	columns := make(record.Schema, len(t.Columns))
	for i, c := range t.Columns {
		columns[i] = c.Field
	}
	return CreateStream(syntax.NameText(name), columns, t.event)
}

// CreateStream is like Table.Statement, for columns that the user has corrected. The name must be quoted as SQL requires.
func CreateStream(name string, columns record.Schema, event infer.EventTime) string {
	var items []string
	for _, c := range columns {
		items = append(items, syntax.NameText(c.Name)+" "+strings.ToUpper(c.TypeName()))
	}
	if event.Column != "" {
		items = append(items, fmt.Sprintf("WATERMARK FOR %[1]s AS %[1]s - INTERVAL '%[2]s'", syntax.NameText(event.Column), event.Delay))
	}
	statement := fmt.Sprintf("CREATE STREAM %s (%s)", name, strings.Join(items, ", "))
	if event.MaxAhead != "" {
		statement += fmt.Sprintf(" WITH (max_ahead = '%s')", event.MaxAhead)
	}
	return statement
}

// Definition returns the format and the columns of the stream that Statement creates.
func (t *Table) Definition(name string) *streamv1.Stream {
	def := &streamv1.Stream{Name: name, Format: formats.JSON, Reading: record.NewestReading()}
	for _, c := range t.Columns {
		def.Columns = append(def.Columns, &millracev1.Column{Name: c.Name, Type: c.Type.String(), Declared: c.Declared.String()})
	}
	return def
}

// Preview returns up to n first rows as the stream will decode them. It returns fewer if they are large.
func (t *Table) Preview(ctx context.Context, n int) ([][]record.Value, error) {
	def := t.Definition("preview")
	r, err := newReader(ctx, t.files, def, t.o.prepared().silent(), t)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	var batch formats.BatchBuilder
	for count := 0; count < n && batch.Bytes() < r.o.MaxRecord; {
		value, _, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		} else if err == nil {
			batch.Add(nil, false, value)
			count++
		} else if !isBadLine(err) {
			return nil, err
		}
	}
	dec, err := formats.NewDecoder(def, r.names)
	if err != nil {
		return nil, err
	}
	decoded := record.NewDelta(dec.Schema(), 0)
	if err := dec.Decode(batch.Payload(), formats.Meta{}, decoded, func(ids.Offset, []byte, bool, []byte, error) {}); err != nil {
		return nil, err
	}
	rows := make([][]record.Value, decoded.N)
	for i := range rows {
		for k := range decoded.Cols {
			rows[i] = append(rows[i], decoded.Cols[k].Value(i))
		}
	}
	return rows, nil
}
