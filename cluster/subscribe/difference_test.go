package subscribe

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/views"
)

func TestDifferenceOfRowsThatExceedMemory(t *testing.T) {
	const rows, limit = 5000, 40_000
	schema := record.Schema{{Name: "n", Type: record.BigInt}}
	shifted := func(by int64) (*record.Delta, error) {
		return difference(schema, limit, func(add func(*record.Delta, int64) error) error {
			for n := range int64(rows) {
				for sign, value := range map[int64]int64{-1: n, 1: n + by} {
					d := record.NewDelta(schema, 1)
					d.Cols[0].AppendInt(value)
					d.N = 1
					if err := add(d, sign); err != nil {
						return err
					}
				}
			}
			return nil
		})
	}
	got, err := shifted(1)
	if err != nil || !slices.Equal(got.Cols[0].Ints, []int64{0, rows}) || !slices.Equal(got.Weights, []int64{-1, 1}) {
		t.Errorf("got %v, %v", got, err)
	}
	if _, err := shifted(rows); !fault.HasReason(err, views.ReasonTickNotRetained) {
		t.Errorf("a difference that exceeds the limit: %v", err)
	}
}
