package formats

import (
	"bytes"

	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/record/jsonscan"
)

// readsLayout reports whether the binary rows of a batch have exactly the columns that the decoder expects in JSON records. Any other decoder,
// such as that of a stream over a table's log, reads the JSON that the rows stand for.
func (d *Decoder) readsLayout(raw []byte) bool {
	return d.ownLayout() != nil && bytes.HasPrefix(raw, d.layout.encoded)
}

// ownLayout returns the layout of the decoder's columns, or nil if it cannot read binary rows directly.
func (d *Decoder) ownLayout() *rowLayout {
	f, isJSON := d.format.(*jsonFormat)
	if !isJSON || d.table == nil || d.computed != nil {
		return nil
	}
	if d.layout == nil {
		d.layout = newRowLayout(f.cols[:d.table.field])
	}
	return d.layout
}

// decodeBinaryRows is Decode for a batch for which readsLayout is true. It never decides that a row is a dead letter. It restores the JSON of a
// doubtful row and decodes that, so the verdict, the error and the reported value are those of the JSON record.
func (d *Decoder) decodeBinaryRows(raw []byte, m *Meta, out *record.Delta, dead DeadFunc) (err error) {
	var restorer *jsonRestorer
	it := Iter{rest: raw[len(d.layout.encoded):], size: len(raw)}
	for offset := m.BaseOffset; ; offset++ {
		isRow, ok := it.nextRow()
		if !ok {
			return it.err
		}
		if isRow && d.readBinaryRow(d.layout, it.value) {
			d.appendValues(&it, offset+it.erased, m, out)
			continue
		}
		if isRow {
			if restorer == nil {
				if restorer, err = newJSONRestorer(raw); err != nil {
					return err
				}
			}
			if it.value, err = restorer.append(nil, it.value); err != nil {
				return err
			}
		}
		d.add(&it, offset+it.erased, m, out, dead)
	}
}

// readBinaryRow sets the values of a row, and reports whether it is certainly valid.
func (d *Decoder) readBinaryRow(l *rowLayout, row []byte) bool {
	if !l.read(row, d.values) {
		return false
	}
	f := d.format.(*jsonFormat)
	f.text.Reset()
	for k, kind := range l.kinds {
		if v := &d.values[k]; kind == kindJSON && !v.Null {
			if token := v.Bytes; jsonscan.ValueEnd(token, 0, jsonscan.MaxScanDepth) != len(token) || f.readToken(token, &f.cols[k], v) != nil {
				return false
			}
		}
	}
	d.values[d.table.field].Null = true
	return d.table.validate(&d.fits, d.values) == nil && d.checkRow() == nil
}
