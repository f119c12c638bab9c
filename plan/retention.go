package plan

import "slices"

// ColArrival is a hidden column for operators only: TimestampTZ, the later one of ColTime and ColTick. Unlike ColTime it is
// never below the tick, so that no later tick can bring a row that arrived before the present one.
//
// A scan of a view whose rows are appended without a key can read ColTick and ColArrival too. Both are then the tick at which
// the row appeared in that view.
const ColArrival = "_arrival"

// Stamp locates the columns that record when the rows of an input arrived.
type Stamp struct {
	Tick int `json:"tick"` // BigInt: the tick in which the row reaches the operator, had the view existed then
	Time int `json:"time"` // TimestampTZ: see ColArrival
}

// TTL makes an operator discard state by arrival time. Its inputs are append-only.
//
// An aggregate, a DISTINCT, a top-N and a Deduplicate take a key's rows in the order of their stamps. A row that arrives
// Duration or more after all earlier rows of its key starts the key afresh, and so does the next row after now() has passed
// that time. Except for Deduplicate, the operator then retracts the key's rows, and it sees its input without the stamp's two
// columns: its other parameters count columns that way.
//
// A join has a Residual that limits the distance between the arrival times, and expires its rows by them, with now() as the horizon.
type TTL struct {
	Duration int64   `json:"duration,omitempty"` // microseconds; 0, for Deduplicate only: keys never expire
	Stamps   []Stamp `json:"stamps"`             // by input
}

// HasTTL reports whether the operator has a TTL.
func (op *Op) HasTTL() bool { return len(op.TTL.Stamps) > 0 }

// Deduplicate emits one row each time that a key starts afresh (see TTL): of the key's rows in that tick, the first in
// Order. Ties are broken by the whole row. It runs where equal keys meet.
type Deduplicate struct {
	Keys  []int     `json:"keys"`
	Order []SortKey `json:"order"`
	// Replaces lets a row that comes earlier in Order replace the emitted one until the key expires. Otherwise no row is retracted.
	Replaces bool `json:"replaces,omitempty"`
}

// Retain ends the plan of a view that has a retention and whose rows can change before they become final. The last column
// of its input is a time, and a row is final once the watermark reaches that time plus Delay.
//
// The output has a Boolean in place of the time. It is false for the input's changes. Retention after a row became final,
// the operator retracts it with true: the row leaves the view, but readers of the view's changes are not notified. Changes
// that arrive for such a time afterwards are dropped and counted late.
type Retain struct {
	Delay     int64 `json:"delay,omitempty"` // microseconds
	Retention int64 `json:"retention"`       // microseconds
}

// RetainsChanges reports whether the plan ends with a Retain.
func (p *Plan) RetainsChanges() bool { return p.Retention > 0 && p.lastOp().Kind == OpRetain }

// RetainsByTick reports whether the plan ends with a Retain whose watermark is now().
func (p *Plan) RetainsByTick() bool { return p.RetainsChanges() && p.lastOp().ByTick }

// Stamped reports whether the last stage of a view has a column after those of Output with each row's Stamp.Tick. A row from the
// backfill is then stored under that tick, instead of the tick at which the view was created. That starts its retention, and orders it.
func (p *Plan) Stamped() bool { return !p.RetainsChanges() && len(p.lastOp().Schema) > len(p.Output) }

// Appends reports whether a view's rows are only added and have no key, so that they are stored by tick.
func (p *Plan) Appends() bool { return p.Key == nil && p.IsAppendOnly() }

// ExpiryColumn returns an output column in whose order the rows of a view become final, and therefore expire. A row is final once the watermark
// reaches its value plus delay, in microseconds. ok is false if the view has no such column.
func (p *Plan) ExpiryColumn() (column int, delay int64, ok bool) {
	for _, t := range p.Times {
		switch w := t.Window; {
		case w != nil && w.End:
			if delay = max(t.Lag, t.Slack); p.RetainsChanges() && !t.Bounded { // a session can still grow for one gap
				delay = max(delay, p.lastOp().Retain.Delay)
			}
			return t.Col, delay, true
		case ok:
		case w != nil && w.Closes && w.Size > 0:
			column, delay, ok = t.Col, max(t.Lag, t.Slack, w.Size), true
		case w == nil && (t.Bounded || p.Appends()):
			column, delay, ok = t.Col, max(t.Lag, t.Slack), true
		}
	}
	return column, delay, ok
}

func (p *Plan) lastOp() *Op {
	if n := len(p.Stages); n > 0 && len(p.Stages[n-1].Ops) > 0 {
		return &p.Stages[n-1].Ops[len(p.Stages[n-1].Ops)-1]
	}
	return &Op{}
}

// CanBeFinal reports whether the function's result for a row stops changing at some point, if rows arrive in order.
func (f *WindowFunc) CanBeFinal() bool {
	switch f.Name {
	case "percent_rank", "cume_dist", "ntile":
		return false
	case "lag", "lead":
		return f.Number == 0 && !(f.IgnoreNulls && f.RowsAhead() > 0)
	}
	return !f.HasFrame() || !f.Frame.End.Unbounded
}

// HasFrame reports whether the function's result depends on its frame.
func (f *WindowFunc) HasFrame() bool {
	return slices.Contains([]string{"agg", "first_value", "last_value", "nth_value"}, f.Name)
}

// RowsAhead returns how many rows after the current one the function reads, or how many groups of peers for a GROUPS frame.
func (f *WindowFunc) RowsAhead() int64 {
	distance := int64(1)
	if len(f.Const) > 0 {
		distance = f.Const[0].Int
	}
	switch {
	case f.Name == "lead":
		return max(distance, 0)
	case f.Name == "lag":
		return max(-distance, 0)
	case f.HasFrame():
		return max(f.Frame.End.Offset, 0)
	}
	return 0
}

// RangeAhead reports whether the function's frame ends an interval after the current row.
func (f *WindowFunc) RangeAhead() bool {
	end := f.Frame.End.Interval
	return f.HasFrame() && (end.Months > 0 || end.Days > 0 || end.Micros > 0)
}

// KeepsAll reports whether some function needs all earlier rows of a partition, and not only a summary of them.
func (w *Window) KeepsAll() bool {
	return slices.ContainsFunc(w.Funcs, func(f WindowFunc) bool { return w.Reach(&f) == ReachAll && !f.IsRunningFold() })
}

// RangeBehind returns how far back in time the frames reach, in microseconds. It returns false unless all functions have
// RANGE frames with a start of a fixed length.
func (w *Window) RangeBehind() (micros int64, ok bool) {
	const day, mostDays = 24 * 3600 * 1_000_000, 1_000_000 // so that the sum cannot overflow
	for i := range w.Funcs {
		f := &w.Funcs[i]
		start := f.Frame.Start.Interval
		if !f.HasFrame() || f.Frame.Mode != "range" || f.Frame.Start.Unbounded || start.Months != 0 ||
			start.Days < -mostDays || start.Micros < -mostDays*day {
			return 0, false
		}
		if start.Days <= 0 && start.Micros <= 0 {
			micros = max(micros, -int64(start.Days)*day-start.Micros)
		}
	}
	return micros, true
}

// Lookback returns what the functions need of the rows before a changed row: all rows within so many microseconds, and so many
// rows before those. It returns false if there is no such limit.
func (w *Window) Lookback() (micros, rows int64, ok bool) {
	const mostRows = 1 << 20 // so that the sum cannot overflow
	var behind, ahead int64
	for i := range w.Funcs {
		f := &w.Funcs[i]
		interval, byRange := (&Window{Funcs: w.Funcs[i : i+1]}).RangeBehind()
		switch {
		case w.Reach(f) != ReachNear || !f.CanBeFinal() || f.RangeAhead():
			return 0, 0, false
		case !f.HasFrame() && len(f.Const) > 0: // lag or lead
			behind = max(behind, max(f.Const[0].Int, -f.Const[0].Int)-f.RowsAhead())
		case byRange:
			micros = max(micros, interval, 1)
		case f.HasFrame() && f.Frame.Mode == "rows" && !f.Frame.Start.Unbounded:
			behind = max(behind, -f.Frame.Start.Offset)
		default:
			return 0, 0, false
		}
		ahead = max(ahead, f.RowsAhead())
	}
	// A row that looks ahead at the changed row is emitted again, so it needs its own frames. It can be arbitrarily old.
	return micros, behind + ahead, max(behind, ahead) <= mostRows && (ahead == 0 || micros == 0)
}
