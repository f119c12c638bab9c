package formats

import (
	"slices"

	"github.com/millrace/millrace/proto/streamv1"
	"github.com/millrace/millrace/record"
)

// readBack decodes the records that the Encoder of a table has written.
type readBack struct {
	format recordFormat
	fits   fitter
	values []record.Value
	record []byte
}

func newReadBack(s *streamv1.Stream, cols []declared) (_ *readBack, err error) {
	r, cols := &readBack{values: make([]record.Value, len(cols))}, slices.Clone(cols)
	for i := range cols {
		cols[i].need, r.values[i].Type = needValue, cols[i].Type
		r.fits.add(cols, i)
	}
	r.format, err = newFormat(s, cols)
	return r, err
}

// AsStored returns rows of a table with the values that their records decode to, so that keys and constraints apply to those. Avro and protobuf round
// some numbers and times, and protobuf fills in defaults and the cases of oneofs. A row that cannot be encoded is unchanged, and Encode reports it.
func (e *Encoder) AsStored(rows *record.Delta) (_ *record.Delta, err error) {
	if e.format != Avro && e.format != Protobuf {
		return rows, nil
	}
	if e.readBack == nil {
		if e.readBack, err = newReadBack(e.stream, e.cols); err != nil {
			return nil, err
		}
	}
	r, out := e.readBack, &record.Delta{N: rows.N, Weights: rows.Weights}
	for k := range rows.Cols {
		out.Cols = append(out.Cols, record.NewColumn(rows.Cols[k].Type, rows.N))
	}
	for i := range rows.N {
		if r.record, err = e.Encode(r.record[:0], rows, i); err != nil {
			for k := range out.Cols {
				out.Cols[k].AppendFrom(&rows.Cols[k], i)
			}
			continue
		}
		if err = r.format.read(r.record, r.values); err == nil {
			err = r.fits.fit(r.values)
		}
		if err != nil {
			return nil, err
		}
		for k := range out.Cols {
			appendDecoded(&out.Cols[k], &r.values[k])
		}
	}
	return out, nil
}
