package window

import (
	"github.com/millrace/millrace/plan"
	"github.com/millrace/millrace/record"
)

// frameParts is what EXCLUDE leaves of a frame: the rows before the excluded ones, the current row under EXCLUDE TIES, and the rows after
// the excluded ones. No bound falls from one row to the next. Without EXCLUDE, the first part is the frame, and the others are unused.
type frameParts [3]span

// partCount returns how many of the frameParts are used.
func (f *windowFunc) partCount() int {
	if f.plan.Frame.Exclude == "" {
		return 1
	}
	return len(frameParts{})
}

// parts returns the parts of the frame of place i.
func (f *windowFunc) parts(p *placedRows, i int) frameParts {
	var frame, peers span
	if frame.lo, frame.hi = f.frame(p, i); f.plan.Frame.Exclude == "" {
		return frameParts{frame}
	}
	peers.lo, peers.hi = p.peers(i)
	return exclude(f.plan.Frame.Exclude, frame, peers, i)
}

// exclude divides the frame of place i.
func exclude(e plan.Exclusion, frame, peers span, i int) frameParts {
	within := func(place int) int { return min(max(place, frame.lo), frame.hi) }
	kept := span{within(i), within(i)}
	switch e {
	case plan.ExcludeRow:
		peers = span{i, i + 1}
	case plan.ExcludeTies:
		kept.hi = within(i + 1)
	}
	return frameParts{{within(frame.lo), within(peers.lo)}, kept, {within(peers.hi), frame.hi}}
}

// choose returns the place that first_value, last_value or nth_value takes from the parts, or -1.
func (f *windowFunc) choose(parts frameParts, weight int64) int {
	size := 0
	for _, part := range parts {
		size += part.hi - part.lo
	}
	switch {
	case f.null || size == 0 && f.plan.IgnoreNulls:
		return -1
	case f.number <= 0:
		f.errs.Fail(errNthValue, max(weight, 0))
		return -1
	case f.number > int64(size):
		return -1
	}
	skip := int(f.number) - 1
	if f.plan.Name == "last_value" {
		skip = size - 1
	}
	k := 0
	for ; skip >= parts[k].hi-parts[k].lo; k++ {
		skip -= parts[k].hi - parts[k].lo
	}
	return parts[k].lo + skip
}

// remainingValue is value for a frame with EXCLUDE.
func (f *windowFunc) remainingValue(p *placedRows, i int, out *record.Column, weight int64) {
	parts := f.parts(p, i)
	if f.plan.IgnoreNulls {
		for k, part := range parts {
			parts[k] = span{int(f.filled.before[part.lo]), int(f.filled.before[part.hi])}
		}
	}
	at := f.choose(parts, weight)
	if at < 0 {
		out.AppendNull()
		return
	}
	if f.plan.IgnoreNulls {
		at = int(f.filled.places[at])
	}
	out.AppendFrom(&p.data.Cols[f.plan.Args[0]], int(p.place[at]))
}

// foldParts computes a user-defined aggregate over a frame with EXCLUDE. No frame extends another, so each is folded from its start.
func (f *windowFunc) foldParts(parts frameParts, row func(place int) (*record.Delta, int), out *record.Column, weight int64) error {
	if err := f.fold.Resume(nil); err != nil {
		return err
	}
	for _, part := range parts {
		for place := part.lo; place < part.hi; place++ {
			if d, i := row(place); d != nil {
				f.foldRow(d, i)
			}
		}
	}
	f.appendFolded(out, weight)
	return f.out.Reserve(0)
}

// excludedBounds follows the parts of frames through storedRows.
type excludedBounds struct {
	firstPeer, afterPeers movingBound
	counters              [2 * len(frameParts{})]valueCounter // one for each bound
}

func newExcludedBounds(f *plan.WindowFunc, s *storedRows) *excludedBounds {
	x := &excludedBounds{firstPeer: movingBound{mode: "groups", rows: s.newCursor()}, afterPeers: movingBound{mode: "groups", rows: s.newCursor(), end: 1}}
	for k := range x.counters {
		x.counters[k] = valueCounter{f: f, rows: s.newCursor()}
	}
	return x
}

// counted converts the places in parts to the numbers of valueCounter.
func (x *excludedBounds) counted(parts frameParts) frameParts {
	for k, part := range parts {
		parts[k] = span{x.counters[2*k].before(part.lo), x.counters[2*k+1].before(part.hi)}
	}
	return parts
}
