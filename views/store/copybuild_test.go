package store

import (
	"testing"

	"github.com/millrace/millrace/record"
)

// TestCopyKeysStayText guards readKeys, which would locate changed rows at the wrong positions if it encoded coefficients.
func TestCopyKeysStayText(t *testing.T) {
	codec := &Codec{schema: record.Schema{{Name: "price", Type: record.Numeric}, {Name: "id", Type: record.Numeric}}, key: []int{1}}
	scan := &copyScanner{copy: &columnCopy{codec: codec}}
	scan.Free = func() uint64 { return 0 }
	b := newCopyBuilder(scan)
	text := record.NewColumn(record.Numeric, 1)
	text.AppendString("1.50")
	for c, want := range []bool{true, false} {
		if got := b.writer.Coefficients(CopyColumn(c), &text, new(record.Column)); got != want {
			t.Errorf("column %s is stored as coefficients: %v, want %v", codec.schema[c].Name, got, want)
		}
	}
}
