package record

// pieceRows is the multiple of rows at which a bitmap can be cut without a copy.
const pieceRows = 8

// Pieces calls fn with consecutive parts of d, each of which is one row or has an encoding of at most bytes. The parts share d's memory, and
// must only be read.
func (d *Delta) Pieces(bytes int, fn func(*Delta) error) error {
	if d.N <= 1 || EncodedBytes(d) <= bytes {
		return fn(d)
	}
	if d.N <= pieceRows {
		return d.eachRow(fn)
	}
	half := (d.N/2 + pieceRows - 1) / pieceRows * pieceRows
	if err := d.rows(0, half).Pieces(bytes, fn); err != nil {
		return err
	}
	return d.rows(half, d.N).Pieces(bytes, fn)
}

// rows returns a range of rows. Their bitmaps are valid only if from is a multiple of pieceRows.
func (d *Delta) rows(from, to int) *Delta {
	out := &Delta{Cols: make([]Column, 0, len(d.Cols))}
	out.Slice(d, from, to)
	return out
}

// eachRow calls fn with each row as a delta of its own.
func (d *Delta) eachRow(fn func(*Delta) error) error {
	for i := range d.N {
		row := d.rows(i, i+1)
		for k := range row.Cols {
			if v := row.Cols[k].Validity; v != nil {
				row.Cols[k].Validity = Bitmap{v[0] >> (i & 7) & 1}
			}
		}
		if err := fn(row); err != nil {
			return err
		}
	}
	return nil
}
