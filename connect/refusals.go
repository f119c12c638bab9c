package connect

import (
	"sync"

	"github.com/millrace/millrace/internal/fault"
)

// maxRefusals is how many rows of one commit may be refused: where it is more, what is wrong isn't the rows.
const maxRefusals = 100_000

// ReportEvery is the number of refusals after which a sink calls Report if it knows that the rows are the cause, so that maxRefusals does not stop it.
const ReportEvery = maxRefusals / 2

// ChangeID names a change among those of a sink, see Change.
type ChangeID struct{ Tick, Number uint64 }

// ID returns the change's name.
func (c *Change) ID() ChangeID { return ChangeID{c.Tick, c.Number} }

// Refusals gathers what a target refuses, for sinks that hear of it when they have gone on: they write in parallel, or get one answer for many rows. Its
// methods may be called at once. The zero value has none.
type Refusals struct {
	mu      sync.Mutex
	reasons map[ChangeID]error
}

// Add notes that a change is refused.
func (r *Refusals) Add(id ChangeID, reason error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.reasons == nil {
		r.reasons = map[ChangeID]error{}
	}
	if len(r.reasons) <= maxRefusals {
		r.reasons[id] = reason
	}
}

// Has reports whether a change is refused.
func (r *Refusals) Has(id ChangeID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.reasons[id] != nil || len(r.reasons) > maxRefusals // further ones are not listed
}

// Any tells whether there are some.
func (r *Refusals) Any() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.reasons) > 0
}

// Report hands the refused changes to the commit's Refuse. It is called at the end of a Write, and may also be called earlier.
func (r *Refusals) Report(c *Commit) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.reasons) > maxRefusals {
		for _, reason := range r.reasons {
			return fault.Wrap(fault.Invalid, reason, "the target rejected more than %d rows in one commit; one of the errors is", maxRefusals)
		}
	}
	if len(r.reasons) == 0 {
		return nil
	}
	for change, err := range c.Changes {
		if err != nil {
			return err
		}
		reason, ok := r.reasons[change.ID()]
		if !ok {
			continue
		}
		if err := c.Refuse(change, reason); err != nil {
			return err
		}
	}
	clear(r.reasons)
	return nil
}
