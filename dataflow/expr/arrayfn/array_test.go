package arrayfn

import (
	"testing"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/record"
)

// TestLargeArrays: a call keeps no room for the elements of a large array.
func TestLargeArrays(t *testing.T) {
	k := newArrayKernel(record.ArrayOf(record.BigInt))
	for i := range 2 * kernel.MaxKeptElements {
		k.a.AppendInt(int64(i))
	}
	out := k.give(nil)
	if n, err := record.ArrayLen(out); n != 2*kernel.MaxKeptElements || err != nil {
		t.Errorf("%d elements, %v", n, err)
	}
	if n := cap(k.a.Ints); n > kernel.MaxKeptElements {
		t.Errorf("room for %d elements is kept", n)
	}
}
