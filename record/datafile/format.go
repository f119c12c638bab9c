package datafile

import (
	"bytes"
	"path/filepath"
	"strings"
)

// Format is how a file's records are written.
type Format string

const (
	JSON Format = "json"
	CSV  Format = "csv" // with any separator

	// This package recognizes the binary formats, and others read them.
	Parquet Format = "parquet"
	Avro    Format = "avro"
	Zip     Format = "zip" // an archive or a workbook
)

// packings are the endings of names that say how a file is packed.
var packings = []string{".gz", ".gzip", ".zst", ".zstd", ".bz2"}

// formats are the endings of names that say what is in a file.
var formats = map[string]Format{".json": JSON, ".jsonl": JSON, ".ndjson": JSON, ".csv": CSV, ".tsv": CSV, ".tab": CSV, ".psv": CSV}

// TrimCompression returns a file name without an ending such as .gz.
func TrimCompression(name string) string {
	for _, p := range packings {
		if n := len(name) - len(p); n > 0 && strings.EqualFold(name[n:], p) {
			return name[:n]
		}
	}
	return name
}

// FindFormat returns the format of a file by how it begins, and by its name where that leaves a doubt. It waits for the first line.
func FindFormat(in *Lines, name string, columns *ColumnNames) (Format, error) {
	named := formats[strings.ToLower(filepath.Ext(TrimCompression(name)))]
	text, _, err := in.sample(false)
	if err != nil {
		return JSON, err
	}
	if begin := bytes.TrimSpace(text); len(begin) > 0 && (begin[0] == '{' || begin[0] == '[' && named != CSV) {
		return JSON, nil
	}
	if named != "" {
		return named, nil
	}
	if columns != nil && findHeader(text, in.limit, separators, '"', columns) != nil {
		return CSV, nil
	}
	for line := range bytes.Lines(text) {
		if line = bytes.TrimSpace(line); len(line) > 0 && line[0] == '{' {
			return JSON, nil
		}
	}
	if len(bytes.TrimSpace(text)) == 0 {
		return JSON, nil
	}
	return CSV, nil
}
