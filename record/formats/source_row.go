package formats

import (
	"bytes"

	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/internal/sourcerow"
	"github.com/millrace/millrace/record"
)

// sourceKinds has the kind that reads each kind of a source's row. The two formats differ only in the JSON that they stand for.
var sourceKinds = [...]valueKind{
	sourcerow.JSON: kindJSON, sourcerow.Boolean: kindBoolean, sourcerow.Integer: kindBigInt, sourcerow.Text: kindText,
	sourcerow.Timestamp: kindTimestamp, sourcerow.TimestampTZ: kindTimestampTZ,
}

// sourceRows reads the binary rows of a source for a decoder.
type sourceRows struct {
	source *sourcerow.Layout
	layout *rowLayout // nil if the rows do not have exactly the columns that the decoder expects in JSON records
}

// sourceRowsOf returns the reader for an encoded layout. The decoder keeps the last one. Errors: those of sourcerow.ParseLayout.
func (d *Decoder) sourceRowsOf(encoded []byte) (*sourceRows, error) {
	if d.source != nil && bytes.Equal(d.source.source.Encoded, encoded) {
		return d.source, nil
	}
	source, err := sourcerow.ParseLayout(bytes.Clone(encoded))
	if err != nil {
		return nil, err
	}
	d.source = &sourceRows{source: source}
	own := d.ownLayout()
	if own == nil || len(own.kinds) != len(source.Columns) {
		return d.source, nil
	}
	cols, layout := d.format.(*jsonFormat).cols, &rowLayout{}
	for k, c := range source.Columns {
		kind := sourceKinds[c.Kind]
		if kind != kindJSON && kind != own.kinds[k] || !bytes.Equal(c.Name, record.AppendJSONString(nil, []byte(cols[k].Name))) {
			return d.source, nil
		}
		layout.kinds = append(layout.kinds, kind)
	}
	d.source.layout = layout
	return d.source, nil
}

// openKafka opens a batch in Kafka's format. rows is not nil if the values of its records must be passed to readSourceValue.
func (d *Decoder) openKafka(body []byte) (in recordbatch.Iter, rows *sourceRows, err error) {
	if !recordbatch.HasRows(body) {
		in, err = recordbatch.Open(body, &d.unpacked)
		return in, nil, err
	}
	in, encoded, err := recordbatch.OpenRows(body, &d.unpacked)
	if err == nil {
		rows, err = d.sourceRowsOf(encoded)
	}
	return in, rows, err
}

// readSourceValue sets the decoder's values if a record is a row that is certainly valid. Otherwise it restores the record's original value, so that
// the verdict on a doubtful row is that on its JSON.
func (d *Decoder) readSourceValue(rows *sourceRows, r *recordbatch.Record) (valid bool, err error) {
	var isRow bool
	if r.Value, isRow, err = recordbatch.Untag(r.Value); !isRow {
		return false, err
	}
	if rows.layout != nil && r.Headers.Len() == 0 && d.readBinaryRow(rows.layout, r.Value) {
		return true, nil
	}
	r.Value, err = rows.source.AppendJSON(nil, r.Value) // in new memory, because a run or a DeadFunc may keep it for the whole batch
	return false, err
}

// DecodeSourceRow appends a row of a table's source to out if it is certainly valid. Otherwise the caller must decode the row's JSON. The decoder
// must have no hidden columns.
func (d *Decoder) DecodeSourceRow(l *sourcerow.Layout, row []byte, out *record.Delta) bool {
	rows, err := d.sourceRowsOf(l.Encoded)
	if err != nil || rows.layout == nil || !d.readBinaryRow(rows.layout, row) {
		return false
	}
	d.appendValues(&Iter{}, 0, &Meta{}, out)
	return true
}
