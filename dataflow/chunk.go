package dataflow

import "github.com/millrace/millrace/record"

// chunkRows is the largest number of rows that operators hand each other at once. A multiple of 8, so that a slice
// of rows has whole bytes of its bitmaps.
const chunkRows = 4096

// pushedRows is how many rows of a larger delta go through the operators at a time: the columns that expressions fill for them then stay in
// the processor's first cache, and thousands of views need little memory to work in. A multiple of 8 too.
const pushedRows = 1024

// chunkBytes is how many bytes of texts and the like end a chunk before it has chunkRows, where an operator repeats rows or reads them from a disk.
const chunkBytes = 4 << 20

// textBytes is what the texts and the like of row i take, in the columns that are needed; nil: in all.
func textBytes(d *record.Delta, i int, need []bool) (n int) {
	for c := range d.Cols {
		if col := &d.Cols[c]; (need == nil || need[c]) && col.Type.Varlen() {
			n += int(col.Offsets[i+1] - col.Offsets[i])
		}
	}
	return n
}
