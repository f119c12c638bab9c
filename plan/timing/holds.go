package timing

import "github.com/millrace/millrace/plan"

// holder finds how far the marks of one operator must be held back.
type holder struct {
	hold plan.Hold
	// overtakes is set if the operator closes a time although rows that are on time can still have it.
	overtakes bool
}

// closes notes that the operator takes the rows with a time for complete once the watermark reaches that time plus delay.
func (h *holder) closes(onTime changes, col int, delay int64) {
	lag, bounded := onTime.lag(col)
	h.overtakes = h.overtakes || !bounded
	// With a delay of 0, more rows can have the watermark's own time. An operator that must wait for them has that in its delay.
	if lag-delay > 1 {
		h.hold.Watermark = max(h.hold.Watermark, lag-delay)
	}
}

// discards notes that the operator discards the state for a time once the horizon reaches that time plus delay.
func (h *holder) discards(cs changes, col int, delay int64) {
	if lag, bounded := cs.lag(col); bounded {
		h.hold.Horizon = max(h.hold.Horizon, lag-delay)
	} else {
		h.hold.Horizon = plan.Forever
	}
}

func (h *holder) expires(cs changes, e *plan.Expire) {
	if e != nil {
		h.discards(cs, e.Col, e.Delay)
	}
}

// holdOf examines an operator that uses marks. The steps have the changes of its inputs by records that are on time, and by all records.
func holdOf(onTime, all step) (h holder) {
	switch op := all.Op; op.Kind {
	case plan.OpEmitFinal:
		h.closes(onTime.in[0], op.EmitFinal.WindowEnd, 0)
	case plan.OpRetain:
		h.closes(onTime.in[0], all.widths[0]-1, op.Retain.Delay)
	case plan.OpAggregate:
		h.aggregate(op.Aggregate, onTime.in[0], all.in[0])
	case plan.OpSession:
		h.expires(all.in[0], op.Session.Expire)
	case plan.OpTopN:
		h.expires(all.in[0], op.TopN.Expire)
	case plan.OpWindow:
		if op.Window.Final {
			h.closes(onTime.in[0], op.Window.Order[0].Col, op.Window.Lag)
		}
		h.expires(all.in[0], op.Window.Expire)
		h.expires(all.in[0], op.Window.Trim)
	case plan.OpMatch:
		h.closes(onTime.in[0], op.Match.Order[0].Col, op.Match.Lag)
	case plan.OpJoin:
		h.join(onTime, all)
	case plan.OpTemporalJoin:
		t := op.TemporalJoin
		if t.LeftTime >= 0 {
			h.closes(onTime.in[1], t.RightTime, 0)
		}
		if t.LeftTime >= 0 && t.Expire != nil { // the version that is valid at the horizon stays
			h.discards(all.in[0], awaited(t), t.Expire.Delay+1)
		}
	default:
		h.hold.Watermark = plan.Forever
	}
	h.hold.Horizon = max(h.hold.Horizon, h.hold.Watermark)
	return h
}

func (h *holder) aggregate(a *plan.Aggregate, onTime, all changes) {
	end := len(a.Keys) - 1
	if isFinal(a) {
		h.closes(groups(a, onTime), end, 0)
	}
	switch e := a.Expire; {
	case e == nil || e.Retained:
	case a.Panes != nil:
		h.discards(groups(a, all), end, 0)
	case a.Session != nil:
		h.discards(groups(a, all), end, max(e.Delay, a.Session.Gap))
	default:
		h.expires(groups(a, all), e)
	}
}

// join: a stored row is needed until no change of the other side can match it, and until it cannot be retracted.
func (h *holder) join(onTime, all step) {
	p, j := all.Join, joinOf(all)
	expire, late := [2]*plan.Expire{p.LeftExpire, p.RightExpire}, [2]*plan.Expire{p.LeftLate, p.RightLate}
	appendOnly := [2]bool{p.LeftAppendOnly, p.RightAppendOnly}
	for side, e := range expire {
		h.expires(onTime.in[side], late[side])
		if e != nil && late[1-side] == nil {
			h.discards(j.pairs(1-side), side*j.widths[0]+e.Col, e.Delay)
		}
		if !appendOnly[side] {
			h.expires(all.in[side], e)
		}
	}
}
