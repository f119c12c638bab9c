package record

import (
	"strings"
	"testing"
)

// TestBytesOfSlices: limits on memory add up the pieces of a delta, so each must count its own texts alone.
func TestBytesOfSlices(t *testing.T) {
	const rows, each, text = 64, 8, 1000
	d := NewDelta(Schema{{Name: "t", Type: Text}}, rows)
	for d.N < rows {
		d.Cols[0].AppendBytes([]byte(strings.Repeat("x", text)))
		d.N++
	}
	if got, want := d.Bytes(), int64(rows*text+4*(rows+1)); got != want {
		t.Errorf("all rows take %d bytes, want %d", got, want)
	}
	var piece Delta
	for lo := 0; lo < rows; lo += each {
		piece.Slice(d, lo, lo+each)
		if got, want := piece.Bytes(), int64(each*text+4*(each+1)); got != want {
			t.Errorf("rows %d to %d take %d bytes, want %d", lo, lo+each, got, want)
		}
	}
}
