package record

import (
	"bytes"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/millrace/millrace/internal/arrays"
)

// TestDeltaArrays: the arrays of any encoded delta are all of it, one behind the other, and what is packed by them comes back.
func TestDeltaArrays(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		d, _ := someDelta(t)
		for _, src := range [][]byte{MarshalDelta(nil, d), MarshalShared(nil, d)} {
			of, sum := DeltaArrays(src), 0
			for _, a := range of {
				sum += a.Size
			}
			if sum != len(src) && len(d.Cols) > 0 { // without columns there may be more rows than bytes
				t.Fatalf("arrays of %d bytes in %d: %v", sum, len(src), of)
			}
			back := make([]byte, len(src))
			if err := arrays.Unpack(back, arrays.Pack(nil, src, of)); err != nil || !bytes.Equal(back, src) {
				t.Fatalf("%v come back wrong: %v", of, err)
			}
			src[rapid.IntRange(0, len(src)-1).Draw(t, "at")] ^= byte(rapid.IntRange(1, 255).Draw(t, "bits"))
			DeltaArrays(src) // of what is damaged they may be any
		}
	})
}

// TestDeltaArrayKinds holds what each type's values are packed as.
func TestDeltaArrayKinds(t *testing.T) {
	d := NewDelta(Schema{{Type: BigInt}, {Type: Boolean}, {Type: Text}, {Type: TimestampTZ}}, 3)
	for i := range 3 {
		d.Cols[0].AppendInt(int64(i))
		d.Cols[1].AppendBool(i > 0)
		d.Cols[2].AppendString("text")
		d.Cols[3].AppendInt(int64(i))
		d.N++
	}
	want := []arrays.Array{
		{Size: 16}, // the header
		{Kind: arrays.Words, Size: 24}, {Size: 3}, {Size: 5},
		{Kind: arrays.Offsets, Size: 16}, {Size: 12}, {Size: 4},
		{Kind: arrays.Words, Size: 24},
	}
	if got := DeltaArrays(MarshalDelta(nil, d)); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
