package catalog

import (
	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// reserveTicks never lowers the ceiling, because a leader may already have issued ticks up to it.
func reserveTicks(w *workingState, cmd header, r *internalv1.ReserveTicks) error {
	if r.Ceiling <= w.st.TickCeiling {
		return fault.New(fault.Stale, "ticks up to %d are already reserved, but %d was requested", w.st.TickCeiling, r.Ceiling)
	}
	w.st.TickCeiling = r.Ceiling
	endLostTicks(w, cmd, r.Ceiling)
	w.changed = true
	return nil
}
