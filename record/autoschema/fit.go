package autoschema

import (
	"bytes"
	"time"

	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record/formats"
	"github.com/millrace/millrace/record/infer"
)

// This file is the agent's interface. It gives JSON records the form that /ingest would give them.

// CreateFor returns the statement that creates a stream for the first JSON objects among records. Without any, the stream starts with only the extra
// column, so that invalid records cannot hold up the valid ones after them.
func CreateFor(name string, records [][]byte) string {
	const samples = 100
	var rows []Row
	for i := 0; i < len(records) && len(rows) < samples; i++ {
		if one, ok := rowOf(records[i]); ok {
			rows = append(rows, one)
		}
	}
	return CreateStream(name, AnyShape, rows)
}

// Fit maps the fields of records to a stream's columns as /ingest does. Records that are not JSON objects stay as they are. widen is the statement that adds
// the missing columns, or empty. A stream without an overflow column stores records as they come, and Fit then returns its argument.
func Fit(def *streamv1.Stream, records [][]byte) (fitted [][]byte, widen string) {
	t := NewTarget(def)
	if t.Overflow < 0 {
		return records, ""
	}
	rows := make([]Row, 0, len(records))
	fitted = make([][]byte, len(records))
	for i, r := range records {
		one, ok := rowOf(r)
		if !ok {
			fitted[i] = r
			continue
		}
		fitted[i], _ = t.AppendRecord(make([]byte, 0, len(r)+len(r)/8), &one) // it cannot fail with an overflow column
		rows = append(rows, one)
	}
	if added := MissingColumns(t, rows); len(added) > 0 && t.Extra >= 0 {
		widen = AddColumns(t, added)
	}
	return fitted, widen
}

// CreateLike returns CreateLogs or CreateMetrics for a stream that has all the columns which that statement creates, and otherwise "".
func CreateLike(def *streamv1.Stream) string {
	for _, sh := range []*Shape{LogsShape, MetricsShape} {
		if NewTarget(def).hasColumns(sh) {
			return CreateStream(def.Name, sh, nil)
		}
	}
	return ""
}

// Undeclared returns the first field of a record that no column of the stream shows, or "".
func Undeclared(def *streamv1.Stream, value []byte) string {
	t := NewTarget(def)
	if r, ok := rowOf(value); ok && t.Overflow < 0 && def.Format != formats.Raw {
		for _, c := range r.cells {
			if !t.declares(c.Name) && !t.isTombstoneFlag(c.Name) {
				return c.Name
			}
		}
	}
	return ""
}

// rowOf converts a record that is a single JSON object.
func rowOf(value []byte) (Row, bool) {
	if begin := bytes.TrimLeft(value, " \t\r\n"); len(begin) == 0 || begin[0] != '{' {
		return Row{}, false // an array is not a single record
	}
	rows, err := jsonRows(value, true)
	if err != nil || len(rows) != 1 {
		return Row{}, false
	}
	return rows[0], true
}

// TimeOf interprets a JSON value as a timestamp: a string with a time zone, or a number since 1970.
func TimeOf(value []byte) (time.Time, bool) {
	if len(value) > 1 && value[0] == '"' {
		text := string(value[1 : len(value)-1])
		if len(text) <= len("2006-01-02") {
			return time.Time{}, false
		}
		for _, layout := range zoned[text[len("2006-01-02")]] {
			if at, err := time.Parse(layout, text); err == nil {
				return at, true
			}
		}
		return time.Time{}, false
	}
	micros, ok := infer.Epoch(string(value))
	return time.UnixMicro(micros), ok
}
