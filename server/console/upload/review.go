package upload

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/dataflow/expr/timefn"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/infer"
	"github.com/millrace/millrace/sql/fileload"
	"github.com/millrace/millrace/sql/parser"
	"github.com/millrace/millrace/sql/syntax"
)

const (
	// previewRows is the number of rows in a preview, and previewBytes the length to which its values are cut.
	previewRows, previewBytes = 10, 60
	// maxExamples bounds the invalid rows that a review describes.
	maxExamples = 3
)

// Node is what reading a file needs from the node. The context identifies the user.
type Node interface {
	// Destination checks that the user may append to the stream of a name, or may create it if it does not exist.
	Destination(ctx context.Context, name string) (Destination, error)
	// ReserveMemory takes a share of the memory for statements, until release is called.
	ReserveMemory(ctx context.Context) (bytes int64, release func(), err error)
}

// Destination is the stream that receives a file's rows.
type Destination struct {
	SQL string           // its name for a statement; always with the schema, because the role's search_path may lead to another relation
	Def *streamv1.Stream // nil if it does not exist yet
}

// Settings say how to read a file. Empty ones are detected. They have the values of the flags of millrace send.
type Settings struct {
	Dates, Decimal, Delimiter, Encoding, Null, Sheet, Skip, Totals string
}

// Column is a column of the file, as the user has corrected it.
type Column struct {
	Name, Type string
	Omitted    bool
	Source     string // its name in the file

	inferredType string
}

// commonTypes are the types that the user can choose, besides the inferred one.
var commonTypes = []record.Type{
	record.Text, record.BigInt, record.Numeric, record.Double, record.Boolean, record.Date, record.Time, record.Timestamp, record.TimestampTZ, record.JSONB,
}

func commonType(name string) (record.Type, bool) {
	t, ok := record.ParseType(strings.ToLower(name))
	return t, ok && slices.Contains(commonTypes, t)
}

// Types returns the types to choose from.
func (c Column) Types() []string {
	var names []string
	for _, t := range commonTypes {
		names = append(names, strings.ToUpper(t.String()))
	}
	if !slices.Contains(names, c.inferredType) {
		names = slices.Insert(names, 0, c.inferredType)
	}
	return names
}

// IsTime reports whether the column can be the event time.
func (c Column) IsTime() bool {
	return strings.HasPrefix(c.Type, "TIMESTAMP") && !strings.HasSuffix(c.Type, "[]")
}

// Draft is what the user has chosen.
type Draft struct {
	Stream    string
	Settings  Settings
	Zone      string   // of the TIMESTAMPTZ values that name none, as for SET TIME ZONE; empty is UTC
	Columns   []Column // in the order of the inference; nil accepts the inferred ones
	EventTime int      // an index into Columns, or -1
}

// Review is the result of reading a whole file as a draft describes, without loading it.
type Review struct {
	Draft
	Err   error // why the file cannot be loaded like this
	Notes []string
	// Hopeless is set if the columns could not be inferred, and no file option would help.
	Hopeless bool
	// OptionSuggested is set if a message names a file option.
	OptionSuggested bool

	Exists         bool // the rows are appended to an existing stream, whose columns apply instead of the draft's
	Valid, Invalid int
	Examples       []string // of invalid rows
	Schema         record.Schema
	Preview        [][]*string // nil is NULL
	Statements     []string    // the last one is the COPY
	Query          string      // a query that charts the rows once they are loaded

	inferred *fileload.Table
	previous *fileload.Table // the inference that the draft corrects, if that had other settings
	warnings []string        // of the inference
	source   *source
}

// Check reads the file as a draft describes, and stores the result in f.Review. It infers the columns again if the settings have changed.
func (f *File) Check(ctx context.Context, node Node, d Draft) {
	r := &Review{Draft: d}
	if last := f.Review; last != nil && last.Settings == d.Settings && last.Zone == d.Zone && last.inferred != nil {
		r.inferred, r.warnings = last.inferred, last.warnings
	} else if last != nil {
		r.previous = last.inferred
	}
	r.Err = r.check(ctx, node, f)
	r.Hopeless = r.inferred == nil && !r.OptionSuggested
	if ctx.Err() == nil || f.Review == nil { // a request that was abandoned for a newer one must not replace the result
		f.Review = r
	}
}

func (r *Review) check(ctx context.Context, node Node, f *File) error {
	memory, release, err := node.ReserveMemory(ctx)
	if err != nil {
		return err
	}
	defer release()
	o, err := r.options(memory)
	if err != nil {
		return err
	}
	files := []fileload.File{fileload.Section(f.Name, f.data, f.Size)}
	if r.inferred == nil {
		corrected := r.Columns
		r.Columns = nil
		o.Warn = func(text string) { r.warnings = append(r.warnings, text) }
		if r.inferred, err = fileload.Infer(ctx, files, o); err != nil {
			return fault.Wrap(fault.KindOf(err), err, "could not read the file")
		}
		r.keepCorrections(corrected)
	}
	r.adoptInferred()
	if err := checkName("stream", r.Stream); err != nil {
		return err
	}
	to, err := node.Destination(ctx, r.Stream)
	if err != nil {
		return err
	}
	if r.Exists = to.Def != nil; r.Exists {
		o.Warn = func(text string) { r.Notes = append(r.Notes, text) }
		r.source = existingSource(files, to.Def, o)
	} else if r.source, err = r.correctedSource(); err != nil {
		return err
	}
	return r.read(ctx, to)
}

func (r *Review) options(memory int64) (fileload.Options, error) {
	s := r.Settings
	settings := fileload.Settings{Dates: s.Dates, Decimal: s.Decimal, Delimiter: s.Delimiter, Encoding: s.Encoding, Sheet: s.Sheet, Totals: s.Totals}
	if skip, err := strconv.Atoi(s.Skip); err == nil {
		settings.Skip = &skip
	}
	if s.Null != "" {
		settings.Null = []string{s.Null}
	}
	o, err := settings.Options(func(name, value string) string {
		if slices.Contains([]string{"dates", "decimal", "delimiter", "encoding", "null", "sheet", "skip", "totals"}, name) {
			r.OptionSuggested = true
			return fmt.Sprintf("the file option %s%s: %s", strings.ToUpper(name[:1]), name[1:], value)
		}
		return strings.TrimSpace("millrace send --" + name + " " + value)
	})
	// A record is copied several times on its way to the log.
	o.MaxBytes, o.Memory, o.MaxRecord = MaxBytes, memory/2, int(memory/16)
	if err == nil && r.Zone != "" {
		_, o.Zone, err = timefn.SessionZone(r.Zone)
	}
	return o, err
}

// keepCorrections carries the user's corrections over to a new inference, if that has found the same columns in the file. A message may suggest an
// option for a corrected column, which must not undo the correction.
func (r *Review) keepCorrections(corrected []Column) {
	previous, sameSource := r.previous, func(a, b fileload.Column) bool { return a.Source == b.Source }
	if r.previous = nil; previous == nil || len(corrected) != len(previous.Columns) || !slices.EqualFunc(previous.Columns, r.inferred.Columns, sameSource) {
		return
	}
	named := func(t *fileload.Table) int {
		return slices.IndexFunc(t.Columns, func(c fileload.Column) bool { return c.Name == t.EventTime })
	}
	if r.EventTime == named(previous) {
		r.EventTime = named(r.inferred)
	}
	r.Columns = slices.Clone(corrected)
	for i, c := range previous.Columns {
		if r.Columns[i].Type == strings.ToUpper(c.TypeName()) {
			r.Columns[i].Type = strings.ToUpper(r.inferred.Columns[i].TypeName())
		}
	}
}

// adoptInferred fills in the draft's columns, unless the user has corrected them.
func (r *Review) adoptInferred() {
	inferred := r.inferred.Columns
	if len(r.Columns) != len(inferred) {
		r.Columns, r.EventTime = make([]Column, len(inferred)), -1
		for i, c := range inferred {
			if r.Columns[i] = (Column{Name: c.Name, Type: strings.ToUpper(c.TypeName())}); c.Name == r.inferred.EventTime {
				r.EventTime = i
			}
		}
	}
	for i, c := range inferred {
		r.Columns[i].Source, r.Columns[i].inferredType = c.Source, strings.ToUpper(c.TypeName())
	}
	if i := r.EventTime; i < 0 || i >= len(r.Columns) || r.Columns[i].Omitted || !r.Columns[i].IsTime() {
		r.EventTime = -1
	}
}

func checkName(of, name string) error {
	switch {
	case name == "":
		return fault.New(fault.Invalid, "a %s needs a name", of)
	case len(name) > syntax.MaxNameBytes:
		return fault.New(fault.Invalid, "the %s name %.80q is longer than %d bytes; choose a shorter one", of, name, syntax.MaxNameBytes)
	}
	return nil
}

// correctedSource applies the draft to the inferred table.
func (r *Review) correctedSource() (*source, error) {
	table := *r.inferred
	table.Columns = slices.Clone(table.Columns)
	var loaded []string
	for i, c := range r.Columns {
		column := &table.Columns[i]
		if c.Omitted { // the reader needs every column, under a name that is too long for any other
			column.Name = fmt.Sprintf("%0*d", syntax.MaxNameBytes+1, i)
			continue
		}
		if err := checkName("column", c.Name); err != nil {
			return nil, err
		}
		if slices.Contains(loaded, c.Name) {
			return nil, fault.New(fault.Invalid, "two columns are named %q; rename one of them", c.Name)
		}
		if c.Type != c.inferredType {
			t, ok := commonType(c.Type)
			if !ok {
				return nil, fault.New(fault.Invalid, "column %q cannot have the type %.80q; choose one from the list", c.Name, c.Type)
			}
			column.Field = record.Field{Type: t}
		}
		column.Name, loaded = c.Name, append(loaded, c.Name)
	}
	if len(loaded) == 0 {
		return nil, fault.New(fault.Invalid, "no column is selected; select at least one")
	}
	r.Notes = slices.Concat(r.warnings, slices.DeleteFunc(slices.Clone(r.inferred.Notes), r.isOverruled))
	return inferredSource(&table, r.Stream, loaded), nil
}

// isOverruled reports whether a note of the inference is about a column that the user has corrected.
func (r *Review) isOverruled(note string) bool {
	for i, c := range r.Columns {
		name := r.inferred.Columns[i].Name
		corrected := c.Omitted || c.Type != c.inferredType || name == r.inferred.EventTime && i != r.EventTime
		if corrected && strings.Contains(note, strconv.Quote(name)) {
			return true
		}
	}
	return false
}

// read converts every row, and derives the preview, the statements and the query.
func (r *Review) read(ctx context.Context, to Destination) error {
	var p *profile
	err := r.source.each(ctx, func(rows *record.Delta, schema record.Schema) error {
		if p == nil {
			p, r.Schema = newProfile(schema), schema
		}
		p.add(rows)
		for i := range min(rows.N, previewRows-len(r.Preview)) {
			r.Preview = append(r.Preview, previewOf(rows, i))
		}
		r.Valid += rows.N
		return nil
	}, func(line int64, err error) {
		if r.Invalid++; len(r.Examples) < maxExamples {
			r.Examples = append(r.Examples, fmt.Sprintf("line %d: %.300s", line, err))
		}
	})
	if err != nil {
		return err
	}
	eventTime := to.Def.GetWatermarkColumn()
	var statements []string
	if !r.Exists {
		var event infer.EventTime
		if r.EventTime >= 0 {
			eventTime = r.Columns[r.EventTime].Name
			times := p.columns[r.Schema.Index(eventTime)]
			event = infer.EventTimeOf(eventTime, times.disorder, times.latest, time.Now())
		}
		create := fileload.CreateStream(to.SQL, r.Schema, event)
		if _, err := parser.Parse(create); err != nil { // a reserved column name, for example
			return err
		}
		statements = append(statements, create)
	}
	r.Statements = append(statements, fmt.Sprintf("COPY %s (%s) FROM STDIN", to.SQL, syntax.NameList(r.source.columns)))
	r.Query = p.query(to.SQL, eventTime)
	return nil
}

func previewOf(rows *record.Delta, row int) []*string {
	out := make([]*string, len(rows.Cols))
	for i := range rows.Cols {
		if rows.Cols[i].Null(row) {
			continue
		}
		text := record.AppendText(nil, &rows.Cols[i], row)
		shown := strings.ToValidUTF8(string(text[:min(len(text), previewBytes)]), "")
		if len(text) > previewBytes {
			shown += "…"
		}
		out[i] = &shown
	}
	return out
}
