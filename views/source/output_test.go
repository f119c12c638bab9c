package source

import (
	"testing"

	"github.com/millrace/millrace/views/progress"
)

// The stage's node may still consider the replacement pending when a reader on another node has applied the swap.
func TestPartialBackfillServesOnlyReadersThatInherit(t *testing.T) {
	const created = 1000
	for _, r := range []Retained{{HasBackfill: true, Partial: true}, {Backfilling: true, Partial: true}} {
		if ok, _ := r.has(progress.Position{}, created, false); !ok {
			t.Errorf("%+v rejects a reader that inherits state", r)
		}
		if ok, _ := r.has(progress.Position{}, created, true); ok {
			t.Errorf("%+v serves a reader without state", r)
		}
		if ok, _ := r.has(progress.Position{Through: created}, created, true); !ok {
			t.Errorf("%+v rejects a reader that has finished its backfill", r)
		}
	}
}
