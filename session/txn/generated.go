package txn

import (
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/sql/dml"
)

// generate computes the generated columns of rows that are to be inserted.
func generate(g *dml.Generated, relation string, rows *record.Delta) (*record.Delta, error) {
	if g == nil || rows.N == 0 {
		return rows, nil
	}
	// Without their positions, rows with equal generated columns would be consolidated into one.
	places := record.NewColumn(record.BigInt, rows.N)
	for i := range rows.N {
		places.AppendInt(int64(i))
	}
	d, err := compute(&g.RowExprs, &record.Delta{N: rows.N, Cols: append([]record.Column{places}, rows.Cols...)}, 0)
	if err != nil {
		return nil, err
	}
	if d == nil || d.N != rows.N {
		return nil, fault.New(fault.Internal, "relation %q: generated columns of %d rows are missing", relation, rows.N)
	}
	order := make([]int32, d.N)
	for i, place := range d.Cols[0].Ints {
		order[place] = int32(i)
	}
	d = d.Gathered(order)
	out := &record.Delta{N: rows.N, Weights: rows.Weights, Cols: append([]record.Column{}, rows.Cols...)}
	for k, at := range g.At {
		out.Cols[at] = d.Cols[1+k]
	}
	return out, nil
}
