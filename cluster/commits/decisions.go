package commits

import (
	"slices"

	"github.com/millrace/millrace/internal/ids"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// Decision is how a transaction ends.
type Decision = internalv1.CommitDecision

const (
	// longest is how long after its begin a transaction may be committed, in ticks (microseconds).
	longest ids.Tick = 60_000_000
	// remembered is how long an abort is. Nobody can commit the transaction any more when it is forgotten; another node's ticks may be older.
	remembered = 3 * longest
)

// Decisions are those of the transactions that one partition's primary coordinates. The methods may not be called at once.
type Decisions struct {
	of map[uint64]*entry
	// The ticks of the last commits that were forgotten. A deposed primary may still ask about one. An abort in response would also be the answer
	// to the committing node, if that has missed the first one.
	young, old map[uint64]ids.Tick
	lost       ids.Tick // the highest tick of the commits that are in neither
}

// maxForgotten bounds each of Decisions.young and Decisions.old.
const maxForgotten = 2048

type entry struct {
	now     *Decision // durable; nil: none yet
	writing bool
}

// NewDecisions returns none.
func NewDecisions() *Decisions { return &Decisions{of: map[uint64]*entry{}} }

// Load takes a decision from the journal; nil: it was forgotten.
func (d *Decisions) Load(id uint64, now *Decision) {
	if now == nil {
		if e := d.of[id]; e != nil && e.now.GetTick() != 0 {
			if d.young == nil || len(d.young) >= maxForgotten {
				for _, tick := range d.old {
					d.LostUpTo(tick)
				}
				d.old, d.young = d.young, map[uint64]ids.Tick{}
			}
			d.young[id] = ids.Tick(e.now.Tick)
		}
		delete(d.of, id)
		return
	}
	d.of[id] = &entry{now: now}
}

// Decide returns how a transaction ends, which is as want says if nobody has asked before. With write, the decision must be made durable first, and
// Load be called, or Refused. busy: somebody else's is on its way; ask again.
func (d *Decisions) Decide(id uint64, want *Decision, begun, now ids.Tick) (out *Decision, write, busy bool) {
	e := d.of[id]
	switch {
	case e == nil:
	case e.writing:
		return nil, false, true
	default:
		return e.now, false, false
	}
	if tick := max(d.young[id], d.old[id]); tick != 0 {
		return &Decision{Tick: uint64(tick)}, false, false
	}
	if want.Tick != 0 && now > begun+longest {
		return &Decision{}, false, false // it may have been aborted, and that been forgotten
	}
	if want.Tick == 0 { // a commit keeps its Origin
		want.DecidedTick = uint64(now)
	}
	d.of[id] = &entry{writing: true}
	return want, true, false
}

// LostUpTo notes that commits up to a tick may no longer be remembered.
func (d *Decisions) LostUpTo(tick ids.Tick) { d.lost = max(d.lost, tick) }

// MayHaveCommitted reports whether a transaction with a commit tick could have committed although Decide returns an abort, because that commit
// is no longer remembered.
func (d *Decisions) MayHaveCommitted(tick ids.Tick) bool { return tick != 0 && tick <= d.lost }

// Refused says that a decision wasn't made durable, and won't be.
func (d *Decisions) Refused(id uint64) { delete(d.of, id) }

// Old returns the aborted transactions that may be forgotten.
func (d *Decisions) Old(now ids.Tick) []uint64 {
	var out []uint64
	for id, e := range d.of {
		if !e.writing && e.now.Tick == 0 && now > ids.Tick(e.now.DecidedTick)+remembered {
			out = append(out, id)
		}
	}
	slices.Sort(out)
	return out
}

// Committed calls fn for each transaction of which not all partitions may know that it is committed.
func (d *Decisions) Committed(fn func(id uint64, now *Decision)) {
	for id, e := range d.of {
		if !e.writing && e.now.Tick != 0 {
			fn(id, e.now)
		}
	}
}
