package join

import (
	"bytes"
	"encoding/binary"
	"testing"
)

// TestSetLength writes lengths of one byte and more in the place of two.
func TestSetLength(t *testing.T) {
	for _, n := range []int{0, 1, 127, 128, 1<<14 - 1, 1 << 14, 1 << 21} {
		v := bytes.Repeat([]byte{7, 9}, n)[:n]
		want := append(binary.AppendUvarint([]byte("ab"), uint64(n)), v...)
		if got := setLength(append([]byte{'a', 'b', 0, 0}, v...), 2); !bytes.Equal(got, want) {
			t.Errorf("%d bytes have another length, or are others", n)
		}
	}
}
