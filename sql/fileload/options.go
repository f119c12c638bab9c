// Package fileload turns data files into the records of a stream, and infers a stream for them. It serves millrace send, /ingest and the console.
//
// It reads CSV, JSON, Parquet, Avro and xlsx, also compressed or in ZIP archives. Infer reads every record before it decides, and a Reader
// never guesses at an ambiguous date or number. Memory does not grow with the input, which may be hostile. Errors other than a
// *datafile.LineError have a fault kind, and are written for users.
package fileload

import (
	"cmp"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/charset"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/datafile"
	"github.com/millrace/millrace/record/infer"
)

const (
	defaultMaxRecord = 8 << 20
	defaultMemory    = 256 << 20
	// maxColumns is the number of columns that a stream can have.
	maxColumns = 1600
	// maxWarnings bounds the distinct warnings of one pass over the files.
	maxWarnings = 100
)

// Options say how to read files. The zero value detects everything, and has the limits of the command line.
type Options struct {
	// MaxRecord bounds one record, in bytes. The default is 8 MiB.
	MaxRecord int
	// MaxBytes bounds all data after decompression. The default is no bound, so a node must set it.
	MaxBytes int64
	// MaxRecords bounds the records, including malformed ones. The default is no bound.
	MaxRecords int64
	// Memory bounds the buffers that a file's format requires, such as a workbook's shared strings, in bytes. The default is 256 MiB.
	Memory int64

	// IgnoreUnknown accepts names that match no column, even if they look misspelled.
	IgnoreUnknown bool
	// KeepAmbiguous leaves ambiguous values in JSON for the stream to refuse, instead of failing.
	KeepAmbiguous bool
	// Zone is the time zone of the values for TIMESTAMPTZ columns that name none. The default is UTC.
	Zone *time.Location
	// Warn receives what the user should know, once. It may be nil.
	Warn func(text string)
	// Progress, if not nil, counts the bytes of the files that a Reader has consumed.
	Progress *atomic.Int64

	format   datafile.Format
	encoding charset.Encoding
	rows     datafile.RowOptions
	sheet    string
	null     []string
	totals   totalsMode
	infer    infer.Options
}

// Settings are the options that a user types. Empty ones are detected.
type Settings struct {
	Format, Encoding, Delimiter, Quote, Dates, Decimal, TimeUnit, Sheet, Totals string
	Columns, Null                                                               []string
	Skip                                                                        *int
}

var (
	formatNames = map[string]datafile.Format{"json": datafile.JSON, "jsonl": datafile.JSON, "ndjson": datafile.JSON, "csv": datafile.CSV, "tsv": datafile.CSV, "txt": datafile.CSV,
		"": "", "parquet": "", "avro": "", "xlsx": ""} // binary formats are always recognized by their content
	delimiterNames = map[string]byte{"": 0, "comma": ',', "semicolon": ';', "tab": '\t', `\t`: '\t', "pipe": '|', "space": ' '}
	quoteNames     = map[string]byte{"": 0, "double": '"', `"`: '"', "single": '\'', "'": '\'', "none": datafile.NoQuote}
	decimalNames   = map[string]byte{"": 0, "comma": ',', ",": ',', "point": '.', ".": '.'}
)

// Options validates the settings. spell writes an option as the user would, for messages; if it is nil, options are written as flags.
func (s Settings) Options(spell func(name, value string) string) (Options, error) {
	o := Options{null: s.Null, sheet: s.Sheet, rows: datafile.RowOptions{Columns: s.Columns}, infer: infer.Options{Spell: spell}}
	invalid := func(name, value, remedy string) (Options, error) {
		return o, fault.New(fault.Invalid, "%s: %s", o.option(name, fmt.Sprintf("%q", value)), remedy)
	}
	var ok bool
	var err error
	if o.format, ok = formatNames[s.Format]; !ok {
		return invalid("format", s.Format, "use json or csv; Parquet, Avro and xlsx are always detected")
	}
	if o.encoding, err = charset.Find(s.Encoding); err != nil {
		return invalid("encoding", s.Encoding, err.Error())
	}
	if o.rows.Separator, ok = delimiterNames[s.Delimiter]; !ok {
		if d := s.Delimiter; len(d) != 1 || d == `"` || d == "\n" || d == "\r" {
			return invalid("delimiter", d, "use comma, semicolon, tab, pipe or a single character")
		}
		o.rows.Separator = s.Delimiter[0]
	}
	if o.rows.Quote, ok = quoteNames[s.Quote]; !ok {
		return invalid("quote", s.Quote, "use double, single or none")
	}
	if s.Skip != nil {
		o.rows.Skip, o.rows.HeaderFirst = *s.Skip, *s.Skip == 0
	}
	if o.rows.Skip < 0 {
		return o, fault.New(fault.Invalid, "%s: must not be negative", o.option("skip", fmt.Sprint(o.rows.Skip)))
	}
	if o.totals, ok = totalsModes[s.Totals]; !ok {
		return invalid("totals", s.Totals, "use skip or keep")
	}
	stated := &o.infer.Stated
	if stated.Order, ok = record.ParseDateOrder(s.Dates); !ok {
		return invalid("dates", s.Dates, "use dmy, mdy or ymd")
	}
	if stated.Unit, ok = record.ParseTimeUnit(s.TimeUnit); !ok {
		return invalid("time-unit", s.TimeUnit, "use s, ms, us, ns or days")
	}
	if stated.Decimal, ok = decimalNames[s.Decimal]; !ok {
		return invalid("decimal", s.Decimal, "use comma or point")
	}
	return o, nil
}

func (o *Options) option(name, value string) string { return o.infer.Option(name, value) }

// prepared returns the options with their defaults, and with a Warn that drops repetitions.
func (o Options) prepared() *Options {
	o.MaxRecord, o.Memory, o.infer.Now = cmp.Or(o.MaxRecord, defaultMaxRecord), cmp.Or(o.Memory, defaultMemory), time.Now()
	warn, warned := o.Warn, map[string]bool{}
	o.Warn = func(text string) {
		if warn != nil && !warned[text] && len(warned) < maxWarnings {
			warned[text] = true
			warn(text)
		}
	}
	return &o
}

// silent returns the options for an additional pass over the files.
func (o Options) silent() *Options {
	o.Warn, o.Progress = func(string) {}, nil
	return &o
}
