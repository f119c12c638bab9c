package main

import (
	"errors"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/internal/datafile"
	"github.com/millrace/millrace/record"
)

// sendOptions are the flags of send.
type sendOptions struct {
	rate        float64
	asJSON      bool
	timeout     time.Duration
	compression string
	batch       byteSize
	linger      time.Duration
	dead        string // what to do with records that don't decode
	file        fileFlags
	generate    generateOptions
}

// fileFlags are the flags of send that say how the file is written.
type fileFlags struct {
	format, encoding, delimiter, dates, decimal, unit string
	columns, null                                     []string
	skip                                              int
	ignoreUnknown                                     bool
}

func (a *app) sendCommand() *cobra.Command {
	o := sendOptions{batch: 512 << 10}
	c := &cobra.Command{
		Use:   "send STREAM [FILE|-]",
		Short: "Append the records of a file or of stdin to a stream",
		Long: `Send appends the records of a file. Each is acknowledged once it is on the disks of all in-sync replicas; send tries again until it is, and
each is in the stream exactly once. Records of one key keep their order.

The file is JSON (an object a line, indented ones, an array, or a list within an object) or rows with a header that names the columns, separated
by commas, semicolons, tabs or |. Gzip, zstd and bzip2 are unpacked; UTF-8 and UTF-16 are recognised, other encodings have to be named.
What could be read in two ways, such as 01/02/2025, is refused before anything is sent, with the option that settles it.

A malformed line is reported and left out, the rest goes on. A record that is well-formed and doesn't suit the stream's columns is appended, but
no query sees it (see millrace read --dead): send reports these too, and exits with 1 unless --dead says otherwise.

The last line on stdout says what was acknowledged; a later statement with "SET min_tick = T" sees all of it. Send exits
with 1 and the numbers of the lines when anything was rejected, doesn't decode or was not acknowledged.

--datagen makes the records instead: events of Nexmark, the benchmark of auctions and bids, of which the n-th is always the
same. Of each event the columns that the stream has are sent.`,
		Example: `  millrace send bids bids.jsonl
  millrace send bids bids.csv.gz
  tail -F app.log.json | millrace send logs - --rate 1000
  millrace send orders export.csv --encoding windows-1252 --dates dmy --decimal comma
  millrace send orders rows.txt --delimiter tab --columns id,customer,amount     # a file without a header
  millrace send orders answer.json --dead reject --json
  millrace send bid --datagen nexmark:bid --events 1000000`,
		Args: func(c *cobra.Command, args []string) error {
			if len(args) == 0 {
				return errors.New("name the stream, and the file unless the records come on stdin, as in millrace send orders orders.csv")
			}
			return cobra.MaximumNArgs(2)(c, args)
		},
	}
	addr := addrFlag(c)
	f := c.Flags()
	o.file.register(f)
	f.StringVar(&o.dead, "dead", deadReport, "records that don't decode: report (append them, exit with 1), accept (exit with 0) or reject (leave them out)")
	f.Float64Var(&o.rate, "rate", 0, "records a second at most, evenly spread")
	f.BoolVar(&o.asJSON, "json", false, "report as JSON objects: progress each 100 ms on stderr, the result on stdout")
	f.DurationVar(&o.timeout, "timeout", time.Minute, "how long a record may take to be acknowledged")
	f.StringVar(&o.compression, "compression", "s2", "of what goes to the stream: none, s2 or zstd")
	f.Var(&o.batch, "batch-bytes", "uncompressed size of a full batch")
	f.DurationVar(&o.linger, "linger", 5*time.Millisecond, "longest time that a record waits for its batch to fill")
	f.StringVar(&o.generate.what, "datagen", "", "make events instead of reading: nexmark, nexmark:person, nexmark:auction or nexmark:bid")
	f.Int64Var(&o.generate.events, "events", 1_000_000, "with --datagen: how many events, of all kinds, from which those of the kind are sent")
	f.Int64Var(&o.generate.first, "first", 0, "with --datagen: number of the first event")
	f.Int64Var(&o.generate.rate, "event-rate", 10_000, "with --datagen: events a second of event time")
	c.Flags().SortFlags = false
	c.RunE = func(c *cobra.Command, args []string) error {
		path := "-"
		if len(args) == 2 {
			path = args[1]
		}
		if err := o.generate.validate(len(args) == 2); err != nil {
			return err
		}
		return a.send(c.Context(), *addr, args[0], path, o)
	}
	return c
}

func parseCompression(name string) (client.Compression, error) {
	switch name {
	case "none":
		return client.NoCompression, nil
	case "s2":
		return client.S2, nil
	case "zstd":
		return client.Zstd, nil
	}
	return 0, usagef("--compression %q: use none, s2 or zstd", name)
}

func (o *sendOptions) validate() error {
	switch {
	case o.dead != deadReport && o.dead != deadAccept && o.dead != deadReject:
		return usagef("--dead %q: use report, accept or reject", o.dead)
	case o.rate < 0:
		return usagef("--rate %g: must be positive", o.rate)
	case o.timeout <= 0:
		return usagef("--timeout %s: must be positive", o.timeout)
	case o.linger < 0:
		return usagef("--linger %s: must not be negative", o.linger)
	case o.batch < 1<<10 || o.batch > 8<<20:
		return usagef("--batch-bytes %d: use 1KiB to 8MiB", o.batch)
	}
	return nil
}

// What --dead says.
const (
	deadReport = "report"
	deadAccept = "accept"
	deadReject = "reject"
)

func (o *fileFlags) register(f *pflag.FlagSet) {
	f.StringVar(&o.format, "format", "", "json or csv, which is rows with any separator (default: as the file begins, and by its name)")
	f.StringVar(&o.encoding, "encoding", "", "of the text, such as windows-1252, latin1, cp850 or shift_jis (default: UTF-8, or UTF-16 where it is)")
	f.StringVar(&o.delimiter, "delimiter", "", "between the fields of a row: comma, semicolon, tab, pipe or a character (default: found by the header)")
	f.StringSliceVar(&o.columns, "columns", nil, "names of the file's columns, in order, where no line has them; an empty name leaves a column out")
	f.IntVar(&o.skip, "skip", 0, "lines at the beginning that are left out")
	f.StringSliceVar(&o.null, "null", nil, "text that stands for no value, besides an empty field, such as NULL or n/a; repeat it for more")
	f.StringVar(&o.dates, "dates", "", "order of dates such as 01/02/2025: dmy, mdy or ymd")
	f.StringVar(&o.decimal, "decimal", "", "mark before the fraction of numbers: comma or point")
	f.StringVar(&o.unit, "time-unit", "", "of times that are numbers: s, ms, us, ns or days")
	f.BoolVar(&o.ignoreUnknown, "ignore-unknown", false, "names that match no column are as they should be")
}

// delimiters are the separators that have names.
var delimiters = map[string]byte{"comma": ',', "semicolon": ';', "tab": '\t', `\t`: '\t', "pipe": '|', "space": ' '}

// options checks the flags.
func (o *fileFlags) options() (fileOptions, error) {
	out := fileOptions{null: o.null, unknown: o.ignoreUnknown, rows: datafile.RowOptions{Columns: o.columns, Skip: o.skip}}
	switch o.format {
	case "json", "csv", "":
		out.format = datafile.Format(o.format)
	case "tsv", "txt":
		out.format = datafile.CSV
	case "jsonl", "ndjson":
		out.format = datafile.JSON
	default:
		return out, usagef("--format %q: use json or csv", o.format)
	}
	var err error
	if out.encoding, err = datafile.FindEncoding(o.encoding); err != nil {
		return out, usagef("--encoding: %v", err)
	}
	if named, ok := delimiters[o.delimiter]; ok {
		out.rows.Separator = named
	} else if len(o.delimiter) == 1 && o.delimiter != "\"" && o.delimiter != "\n" && o.delimiter != "\r" {
		out.rows.Separator = o.delimiter[0]
	} else if o.delimiter != "" {
		return out, usagef("--delimiter %q: use comma, semicolon, tab, pipe or a single character", o.delimiter)
	}
	if o.skip < 0 {
		return out, usagef("--skip %d: must not be negative", o.skip)
	}
	var ok bool
	if out.reading.Order, ok = record.ParseDateOrder(o.dates); !ok {
		return out, usagef("--dates %q: use dmy, mdy or ymd", o.dates)
	}
	if out.reading.Unit, ok = record.ParseTimeUnit(o.unit); !ok {
		return out, usagef("--time-unit %q: use s, ms, us, ns or days", o.unit)
	}
	switch o.decimal {
	case "comma", ",":
		out.reading.Decimal = ','
	case "point", ".":
		out.reading.Decimal = '.'
	case "":
	default:
		return out, usagef("--decimal %q: use comma or point", o.decimal)
	}
	return out, nil
}
