package alerts

import (
	"testing"

	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/views"
)

func TestOldestRetained(t *testing.T) {
	const lo, hi = ids.Tick(1e15), ids.Tick(1e15 + 2.6e12) // 30 days
	for _, floor := range []ids.Tick{0, lo, lo + 1, lo + 1e12, hi - 6e7, hi} {
		probes := 0
		got, err := oldestRetained(lo, hi, func(after ids.Tick) error {
			if probes++; after < floor {
				return fault.New(fault.NotFound, "gone").WithReason(views.ReasonTickNotRetained)
			}
			return nil
		})
		if want := max(floor, lo); err != nil || got < want || got > want+replayPrecision || probes > 21 {
			t.Errorf("floor %d: got %d, %v after %d probes", floor, got, err, probes)
		}
	}
}
