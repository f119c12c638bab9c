package main

import (
	"errors"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/sql/fileload"
)

// sendOptions are the flags of send.
type sendOptions struct {
	rate          float64
	asJSON        bool
	timeout       time.Duration
	compression   string
	batch         byteSize
	linger        time.Duration
	dead          string // what to do with records that don't decode
	create        bool
	ignoreUnknown bool
	skip          int
	file          fileload.Settings
	generate      generateOptions
	proto         protoOptions
}

func (a *app) sendCommand() *cobra.Command {
	o := sendOptions{batch: 512 << 10}
	c := &cobra.Command{
		Use:   "send STREAM [FILE|DIRECTORY|-]...",
		Short: "Append records from files or stdin to a stream",
		Long: `Append the records of files, directories or stdin to a stream. A record is acknowledged when it is on
the disks of all in-sync replicas. The command retries until then, and appends each record exactly
once. Records with the same key keep their order.

With --create, the command reads all input first, infers the columns, their types and an event time,
creates the stream and prints the statement. A column whose values are ambiguous becomes TEXT, and a
note names the flag that resolves the ambiguity. If the stream exists, --create has no effect.

The input is CSV, JSON, Parquet, Avro or an xlsx workbook, and may be compressed with gzip, zstd or
bzip2, or be in a ZIP archive. JSON may be one object per line, consecutive indented objects, an
array, or an array inside an object. CSV has a header that names the columns, and its delimiter is a
comma, semicolon, tab or |. Text that is not UTF-8 needs a byte order mark or --encoding.
If a value for an existing stream is ambiguous, such as the date 01/02/2025, and no other value
decides it, the command fails and names the flag that resolves the ambiguity.

With --proto, the columns of a new stream come from a .proto file instead. Input in the formats
above is converted to protobuf. With --delimited, the input is one file of binary messages.

A malformed line is reported and skipped. A well-formed record that does not match the stream's
columns is appended as a dead letter, which queries do not see (see millrace read --dead). The
command reports dead letters too; --dead changes how they are handled.

The last line on stdout reports what was acknowledged, and a tick T. After "SET min_tick = T", a
statement sees all of those records. If any record was rejected, could not be decoded or was not
acknowledged, the command prints the line numbers and exits with status 1.

With --datagen, the command generates events of the Nexmark auction benchmark instead of reading
input. The events are deterministic: event number n is always the same. Only the fields that match
the stream's columns are sent.`,
		Example: `  millrace send orders orders.csv --create
  millrace send trips 2025/ 2026/ --create
  millrace send budget budget.xlsx --sheet Q3 --create
  millrace send trips trips.bin --proto trip.proto --key rider.id --delimited
  millrace send bids bids.jsonl
  millrace send bids bids.csv.gz
  tail -F app.log.json | millrace send logs - --rate 1000
  millrace send orders export.csv --encoding windows-1252 --dates dmy --decimal comma
  millrace send orders rows.txt --delimiter tab --columns id,customer,amount     # a file without a header
  millrace send orders answer.json --dead reject --json
  millrace send bid --datagen nexmark:bid --events 1000000`,
		Args: func(c *cobra.Command, args []string) error {
			if len(args) == 0 {
				return errors.New("specify the stream, and a file unless you use stdin, as in millrace send orders orders.csv")
			}
			return nil
		},
	}
	addr := addrFlag(c)
	f := c.Flags()
	f.BoolVar(&o.create, "create", false, "create the stream if it does not exist, with columns inferred from the input")
	o.registerFileFlags(f)
	o.proto.register(f)
	f.StringVar(&o.dead, "dead", deadReport, "handling of records that cannot be decoded: report (append them, exit with 1), accept (append them, exit with 0) or reject (skip them)")
	f.Float64Var(&o.rate, "rate", 0, "maximum number of records per second, evenly paced")
	f.BoolVar(&o.asJSON, "json", false, "print JSON objects: progress on stderr every 100 ms, and the result on stdout")
	f.DurationVar(&o.timeout, "timeout", time.Minute, "maximum time to wait for a record to be acknowledged")
	f.StringVar(&o.compression, "compression", "s2", "compression of the batches sent to the stream: none, s2 or zstd")
	f.Var(&o.batch, "batch-bytes", "maximum size of a batch before compression")
	f.DurationVar(&o.linger, "linger", 5*time.Millisecond, "maximum time that a record waits for its batch to fill")
	f.StringVar(&o.generate.what, "datagen", "", "generate events instead of reading input: nexmark, nexmark:person, nexmark:auction or nexmark:bid")
	f.Int64Var(&o.generate.events, "events", 1_000_000, "with --datagen, number of events of all kinds to generate; only those of the chosen kind are sent")
	f.Int64Var(&o.generate.first, "first", 0, "with --datagen, sequence number of the first event")
	f.Int64Var(&o.generate.rate, "event-rate", 10_000, "with --datagen, number of events per second of event time")
	c.Flags().SortFlags = false
	c.RunE = func(c *cobra.Command, args []string) error {
		if err := o.generate.validate(len(args) > 1); err != nil {
			return err
		}
		if f.Changed("skip") {
			o.file.Skip = &o.skip
		}
		return a.send(c.Context(), *addr, args[0], args[1:], o)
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
	case o.create && o.generate.what != "":
		return usagef("--create infers the columns from files; with --datagen, create the stream first")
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

// registerFileFlags adds the flags that say how the input is written.
func (o *sendOptions) registerFileFlags(f *pflag.FlagSet) {
	f.StringVar(&o.file.Format, "format", "", "format of text input: json, or csv with any delimiter (default: detected from the file's content and name)")
	f.StringVar(&o.file.Encoding, "encoding", "", "character encoding of the input, such as windows-1252, latin1, cp850 or shift_jis (default: UTF-8; a byte order mark takes precedence)")
	f.StringVar(&o.file.Delimiter, "delimiter", "", "CSV field delimiter: comma, semicolon, tab, pipe or a single character (default: detected from the header)")
	f.StringVar(&o.file.Quote, "quote", "", "quotation mark around CSV fields: double, single or none (default: double)")
	f.StringSliceVar(&o.file.Columns, "columns", nil, "column names, in order, for a file without a header; an empty name skips that column")
	f.StringVar(&o.file.Sheet, "sheet", "", "name of the sheet to read from a workbook (default: the first visible sheet that has a table)")
	f.IntVar(&o.skip, "skip", 0, "number of lines to skip at the start of the input; 0 makes the first line the header (default: titles are detected)")
	f.StringVar(&o.file.Totals, "totals", "", "handling of rows of totals: skip, or keep (default: a file with such a row is refused)")
	f.StringSliceVar(&o.file.Null, "null", nil, "text to read as NULL in addition to an empty field, such as NULL or n/a; may be repeated")
	f.StringVar(&o.file.Dates, "dates", "", "field order of dates such as 01/02/2025: dmy, mdy or ymd")
	f.StringVar(&o.file.Decimal, "decimal", "", "decimal separator of numbers: comma or point")
	f.StringVar(&o.file.TimeUnit, "time-unit", "", "unit of numeric timestamps: s, ms, us, ns or days")
	f.BoolVar(&o.ignoreUnknown, "ignore-unknown", false, "accept field names that match no column, even if they look like misspelled column names")
}
