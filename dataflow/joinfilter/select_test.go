package joinfilter

import (
	"math"
	"slices"
	"testing"

	"github.com/millrace/millrace/record"
)

func TestSelectAgreesWithTest(t *testing.T) {
	c := record.NewColumn(record.BigInt, 0)
	for v := range int64(200) {
		c.AppendInt(v - 100)
	}
	c.AppendInt(math.MinInt64)
	c.AppendInt(math.MaxInt64)
	for _, keys := range [][]int64{nil, {-7, 0, 8, 33}, {math.MaxInt64}, {math.MinInt64, 5, math.MaxInt64}} {
		f, _ := newFilter(keys)
		passed, rows := make([]bool, c.N), make([]int32, c.N)
		Test(&f, &c, passed)
		rows = rows[:Select(&f, c.Ints, rows)]
		for i, v := range c.Ints {
			if selected := slices.Contains(rows, int32(i)); selected != passed[i] || !selected && slices.Contains(keys, v) {
				t.Errorf("keys %v, value %d: selected %v, passed %v", keys, v, selected, passed[i])
			}
		}
	}
}
