package files

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/connect"
)

// SinkOptions are those of all sinks of files.
var SinkOptions = []connect.Option{
	{Name: "path", Help: "the directory of the files, such as 'lake/hot'"},
	{Name: "table", Help: "with a catalog, the Iceberg table as 'namespace.name'"},
	{Name: "keep_snapshots", Kind: connect.Number, Default: "100", Unused: onlyFor("iceberg"), Help: "how many of its Iceberg snapshots the sink keeps; 0 keeps all"},
	{Name: "compact", Kind: connect.Bool, Default: "true", Unused: onlyFor("iceberg"), Help: "whether the sink merges the small files of its Iceberg table and rewrites those with many deleted rows"},
	{Name: "round_numeric", Kind: connect.Bool, Default: "true", Unused: onlyFor("parquet", "iceberg"), Help: "false makes a row a dead letter if Parquet's DECIMAL cannot hold one of its values exactly"},
	{Name: "format", Choices: []string{"parquet", "json", "csv", "iceberg"}, Default: "parquet", Help: "json writes one object per line; iceberg writes a table that Spark and other engines can read, one complete tick at a time"},
	{Name: "partition_by", Aliases: []string{"partition"}, Kind: connect.List, Help: "the columns that determine a file's directory, or the year, month, day or hour of a column: 'region, day(at)'; Iceberg also has bucket(16, id) and truncate(4, name)"},
	{Name: "size", Aliases: []string{"file_size", "target_file_size"}, Kind: connect.Size, Default: "128MiB", Help: "a file is written when it reaches this size"},
	{Name: "age", Aliases: []string{"rollover_interval", "rollover_seconds"}, Kind: connect.Duration, Default: "10 minutes", Help: "a file is also written when its first row is this old"},
	{Name: "compression", Choices: []string{"none", "gzip", "zstd", "snappy"}, Help: "by default, snappy for Parquet, zstd for Iceberg and gzip for text"},
	{Name: "envelope", Choices: []string{"rows", "changes"}, Help: "changes adds the columns _op (upsert, delete) and _tick; it is the default only for views whose rows change"},
}

// onlyFor returns an Option.Unused for an option of some formats.
func onlyFor(formats ...string) func(connect.Options) string {
	return func(o connect.Options) string {
		if slices.Contains(formats, o.Text("format")) {
			return ""
		}
		return "it does not apply to the format " + o.Text("format")
	}
}

// SourceOptions are those of all sources of files.
var SourceOptions = []connect.Option{
	{Name: "path", Required: true, Help: "a file, or the directory of the files, such as 'incoming/orders'"},
	{Name: "match", Aliases: []string{"pattern"}, Help: "which files to read: '*.csv' matches names, and a pattern with a slash matches paths below the directory"},
	{Name: "every", Aliases: []string{"monitor_interval", "interval"}, Kind: connect.Duration, Default: "10 seconds", Help: "how often to check for new files"},
	{Name: "encoding", Help: "the encoding of text that is not UTF-8, such as windows-1252"},
}

func textSuffix(format, compression string) string {
	return "." + format + map[string]string{"gzip": ".gz", "zstd": ".zst"}[compression]
}

// compressionOf returns what a format is compressed with.
func compressionOf(o connect.Options, format string) (string, error) {
	c := o.Text("compression")
	text := format == "json" || format == "csv"
	switch {
	case c == "" && text:
		return "gzip", nil
	case c == "":
		return "snappy", nil
	case c == "snappy" && text:
		return "", &connect.OptionError{Option: "compression", Message: fmt.Sprintf("few programs can read %s compressed with snappy", format), Hint: "write gzip, zstd or none"}
	}
	return c, nil
}
