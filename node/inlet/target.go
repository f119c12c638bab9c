package inlet

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/internal/ids"
	millracev1 "github.com/millrace/millrace/proto/millrace/v1"
	"github.com/millrace/millrace/record"
)

// extraColumn is the JSONB column of streams that inlets made, for what has no column or doesn't fit into its own.
const extraColumn = "extra"

// target is a stream that rows of one request go to. It isn't for use by several goroutines.
type target struct {
	def     *millracev1.Stream
	columns []record.Field
	byName  map[string]int // also by the names of cells that were looked up: -1, there is no column
	extra   int            // -1: the stream has none
	others  int            // the column of what has none: extra, or that of a stream for logs; -1: that is left out
	used    []int          // which cell, from 1, a row gave to each column
	rest    []int          // the cells that have none
}

func newTarget(def *millracev1.Stream) *target {
	t := &target{def: def, byName: map[string]int{}, extra: -1, others: -1, used: make([]int, len(def.Columns))}
	for i, c := range def.Columns {
		typ, _ := record.ParseType(c.Type)
		t.columns = append(t.columns, record.Field{Name: c.Name, Type: typ})
		t.byName[c.Name] = i
		if c.Name == extraColumn && typ == record.JSONB {
			t.extra, t.others = i, i
		}
	}
	return t
}

// logNames are what documents call what the columns of logs hold.
var logNames = map[string]string{
	"@timestamp": "time", "timestamp": "time", "level": "severity", "log.level": "severity", "hostname": "host", "host.name": "host", "service.name": "service",
	"log": "message", "msg": "message", "body": "message", "severity_text": "severity",
}

// takeDocuments prepares a stream that was made for logs, which has no extra column, for documents of any shape: an index may be called logs, too.
func (t *target) takeDocuments() {
	for _, c := range logsShape.columns {
		if i, ok := t.byName[c.name]; t.extra >= 0 || !ok || t.columns[i].Type != c.typ {
			return
		}
	}
	t.others = t.byName["attributes"]
	for name, column := range logNames {
		if _, taken := t.byName[name]; !taken {
			t.byName[name] = t.byName[column]
		}
	}
}

// column returns the column that a cell's name means, or -1.
func (t *target) column(name string) int {
	i, known := t.byName[name]
	if known {
		return i
	}
	i = slices.IndexFunc(t.columns, func(f record.Field) bool { return strings.EqualFold(f.Name, name) })
	if i < 0 {
		plain := plainName(name)
		i = slices.IndexFunc(t.columns, func(f record.Field) bool { return f.Name == plain })
	}
	t.byName[name] = i
	return i
}

// appendRecord appends a row as a JSON object with the stream's columns.
func (t *target) appendRecord(dst []byte, r *row) []byte {
	clear(t.used)
	t.rest = t.rest[:0]
	dst = append(dst, '{')
	comma := func() {
		if dst[len(dst)-1] != '{' {
			dst = append(dst, ',')
		}
	}
	for i := range r.cells {
		c := &r.cells[i]
		at := t.column(c.name)
		if at < 0 || at == t.others || t.used[at] > 0 {
			t.rest = append(t.rest, i)
			continue
		}
		before := len(dst)
		comma()
		dst = append(record.AppendJSONValue(dst, textValue(t.columns[at].Name)), ':')
		var fits bool
		if dst, fits = appendAs(dst, c, t.columns[at].Type); !fits && t.others >= 0 {
			dst = dst[:before]
			t.rest = append(t.rest, i)
			continue
		}
		t.used[at] = i + 1
	}
	if t.others < 0 || len(t.rest) == 0 {
		return append(dst, '}')
	}
	comma()
	dst = append(dst, `"`+t.columns[t.others].Name+`":{`...)
	for _, i := range t.rest {
		comma()
		dst = append(record.AppendJSONValue(dst, textValue(r.cells[i].name)), ':')
		dst = append(dst, r.cells[i].json...)
	}
	return append(dst, "}}"...)
}

// unread is a record that the stream's columns can't be read from: a dead letter, if the stream's records are JSON; else it couldn't even be written.
type unread struct {
	at  int // of its row
	err error
}

// encode makes the values of records in the stream's format of those in JSON, and tells which can't be read.
func (t *target) encode(values [][]byte, at func(i int) int) ([]*millracev1.Record, []unread, error) {
	var batch record.BatchBuilder
	for _, v := range values {
		batch.Add(nil, false, v)
	}
	json := t.def
	var names []string
	if t.def.Format != record.FormatJSON {
		json = proto.CloneOf(t.def)
		json.Format = record.FormatJSON
		for _, c := range t.def.Columns {
			names = append(names, c.Name)
		}
	}
	dec, err := dataflow.NewDecoder(json, names)
	if err != nil {
		return nil, nil, err
	}
	var bad []unread
	rows, now := record.NewDelta(dec.Schema(), 0), time.Now().UnixMicro()
	meta := record.Meta{Tick: ids.Tick(now), TimeMicros: now, Schema: t.def.Schema}
	err = dec.Decode(batch.Payload(), meta, rows, func(i ids.Offset, _ []byte, _ bool, _ []byte, err error) {
		bad = append(bad, unread{at(int(i)), err})
	})
	if err != nil {
		return nil, nil, err
	}
	records := make([]*millracev1.Record, 0, len(values))
	if t.def.Format == record.FormatJSON {
		for _, v := range values {
			records = append(records, &millracev1.Record{Value: v})
		}
		return records, bad, nil
	}
	enc, err := record.NewEncoder(t.def)
	if err != nil {
		return nil, nil, err
	}
	for i := range rows.N {
		value, err := enc.Encode(nil, rows, i)
		if err != nil {
			return nil, nil, err
		}
		records = append(records, &millracev1.Record{Value: value})
	}
	return records, bad, nil
}

// byStream parts rows by the streams that they go to, whose names are in the order in which they came.
func byStream(rows []row) (names []string, parts map[string][]row) {
	parts = map[string][]row{}
	for _, r := range rows {
		if parts[r.to] == nil {
			names = append(names, r.to)
		}
		parts[r.to] = append(parts[r.to], r)
	}
	return names, parts
}

// store appends rows to the stream of a name, which is made by their shape where it is missing.
func (s *Server) store(ctx context.Context, name string, sh *shape, rows []row) (tick uint64, bad []unread, err error) {
	if len(rows) == 0 {
		return 0, nil, nil
	}
	t, err := s.streams.open(ctx, name, sh, rows)
	if err != nil {
		return 0, nil, err
	}
	if sh.open {
		t.takeDocuments()
	}
	values := make([][]byte, len(rows))
	var buf []byte
	for i := range rows {
		from := len(buf)
		buf = t.appendRecord(buf, &rows[i])
		values[i] = buf[from:len(buf):len(buf)]
		if int64(len(buf)) > parsedBytes*s.cfg.MaxBytes { // series repeat their labels in each record
			return 0, nil, errRows
		}
	}
	return s.append(ctx, t, values, func(i int) int { return rows[i].at })
}

// append appends records that are objects of JSON.
func (s *Server) append(ctx context.Context, t *target, values [][]byte, at func(i int) int) (tick uint64, bad []unread, err error) {
	records, bad, err := t.encode(values, at)
	if err != nil || len(records) == 0 {
		return 0, bad, err
	}
	tick, err = s.backend.Append(ctx, t.def.Name, records)
	return tick, bad, err
}

// told is what a sender reads of records that can't be read. part is what its request consists of: "line".
func told(stream, part string, bad []unread) string {
	text := fmt.Sprintf("%s %d can't be read by the columns of stream %q: %v", part, bad[0].at, stream, bad[0].err)
	if more := len(bad) - 1; more > 0 {
		text += fmt.Sprintf("; nor can %d more", more)
	}
	return text
}

// appendRaw appends records to a stream that takes any bytes.
func (s *Server) appendRaw(ctx context.Context, t *target, values [][]byte) (tick uint64, err error) {
	records := make([]*millracev1.Record, len(values))
	for i, v := range values {
		records[i] = &millracev1.Record{Value: v}
	}
	if len(records) == 0 {
		return 0, nil
	}
	return s.backend.Append(ctx, t.def.Name, records)
}
