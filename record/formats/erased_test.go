package formats

import (
	"bytes"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/ids"
)

func TestErasedRecordsKeepSizeAndOffsets(t *testing.T) {
	var b BatchBuilder
	var want []ids.Offset
	for _, first := range []int{0, 16300} { // around the sizes at which a length needs another byte
		for size := first; size < first+200; size++ {
			b.Add(nil, false, bytes.Repeat([]byte("x"), size))
			want = append(want, ids.Offset(10+b.Count()))
			b.Add([]byte("k"), true, []byte("kept"))
			b.Add([]byte("x"), true, nil)
		}
	}
	raw := b.Payload()
	for _, remainder := range []ids.Offset{0, 1} {
		var err error
		if raw, err = Erase(raw, 10, func(o ids.Offset) bool { return o%3 == remainder }); err != nil {
			t.Fatal(err)
		}
	}
	var got []ids.Offset
	for it := NewIter(raw); it.Next() && string(it.Value()) == "kept"; {
		got = append(got, ids.Offset(10+len(got))+it.Erased())
	}
	if !slices.Equal(got, want) || len(raw) != b.Bytes() || bytes.Contains(raw, []byte("xx")) {
		t.Errorf("%d of %d bytes, with the offsets %v", len(raw), b.Bytes(), got)
	}
	if CheckRecords(raw, len(want)) == nil {
		t.Error("a client can send blanks")
	}
}
