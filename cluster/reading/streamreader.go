package reading

import (
	"bytes"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/millrace/millrace/dataflow"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/partition/logrows"
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/formats"
)

// streamReader turns batches into rows: a stream's, or those of its records that don't decode.
type streamReader struct {
	log  logrows.Reader
	dead bool
	name []string // of the columns of dead letters
	def  *streamv1.Stream
	rows *record.Delta // read so far
	skip *record.Delta // decoded rows, where only the dead ones are wanted

	undecodable uint64 // counts the records that were left out of rows
}

func newStreamReader(def *streamv1.Stream, scan *plan.Scan, p ids.PartitionID) (*streamReader, error) {
	r := &streamReader{dead: scan.Kind == plan.ScanDead, name: scan.Columns, def: def}
	columns := scan.Columns
	if r.dead {
		columns = nil
	}
	dec, err := dataflow.NewDecoder(def, columns)
	if err != nil {
		return nil, err
	}
	r.log = logrows.Reader{Partition: p, Decoder: dec, Buffer: &logrows.Buffer{}}
	r.log.Invalid = func(ids.Offset, []byte, bool, []byte, error) { r.undecodable++ }
	r.rows = record.NewDelta(dec.Schema(), ScanRows)
	if r.dead {
		r.skip = r.rows
		schema, err := deadSchema(scan.Columns)
		if err != nil {
			return nil, err
		}
		r.rows = record.NewDelta(schema, 0)
	}
	return r, nil
}

// Columns of dead_letters(): where a record stands, why it doesn't decode, and the record.
var deadColumns = record.Schema{
	{Name: "partition", Type: record.BigInt}, {Name: "offset", Type: record.BigInt},
	{Name: "error", Type: record.Text}, {Name: "raw", Type: record.Text},
	{Name: plan.ColTick, Type: record.BigInt}, // for ERASE
}

func deadSchema(columns []string) (record.Schema, error) {
	out := make(record.Schema, len(columns))
	for i, name := range columns {
		at := deadColumns.Index(name)
		if at < 0 {
			return nil, fault.New(fault.Internal, "dead letters have no column %q", name)
		}
		out[i] = deadColumns[at]
	}
	return out, nil
}

// add appends the rows, or the dead letters, of a batch to r.rows.
func (r *streamReader) add(b *logformat.Batch) (logrows.Result, error) {
	if !r.dead {
		return r.log.Append(b, r.rows)
	}
	r.skip.Reset()
	r.log.Invalid = func(offset ids.Offset, _ []byte, _ bool, value []byte, derr error) {
		r.addDead(r.log.Partition, offset, b.Tick, value, derr)
	}
	return r.log.Decode(b, r.skip)
}

func (r *streamReader) addDead(p ids.PartitionID, offset ids.Offset, tick ids.Tick, value []byte, derr error) {
	for i := range r.rows.Cols {
		c := &r.rows.Cols[i]
		switch r.name[i] {
		case "partition":
			c.AppendInt(int64(formats.TopicPartition(r.def, p)))
		case "offset":
			c.AppendInt(int64(offset))
		case plan.ColTick:
			c.AppendInt(int64(tick))
		case "error":
			c.AppendString(derr.Error())
		case "raw":
			c.AppendString(Printable(value))
		}
	}
	r.rows.N++
}

// Printable returns value as text; bytes that aren't UTF-8 (or are NUL, which text can't hold) as \xNN.
func Printable(value []byte) string {
	if utf8.Valid(value) && bytes.IndexByte(value, 0) < 0 {
		return string(value)
	}
	var b strings.Builder
	for len(value) > 0 {
		r, n := utf8.DecodeRune(value)
		if r == utf8.RuneError && n == 1 || r == 0 {
			fmt.Fprintf(&b, `\x%02x`, value[0])
		} else {
			b.Write(value[:n])
		}
		value = value[n:]
	}
	return b.String()
}
