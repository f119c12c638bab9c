package window

import "github.com/millrace/millrace/record"

// mergeStep is the number of rows that enter a frame between two reports to Env.Watch. Merging a list takes time in proportion to its length.
const mergeStep = 16

// slidingSum aggregates a range of slots whose bounds never fall. It is a queue of two stacks, and overwrites its slots.
type slidingSum struct {
	f    *windowFunc
	base int // is added to the bounds
	// Each slot before turned has the sum from itself up to turned. The slot sum has the slots from turned up to next.
	turned, next, sum int
}

// moveTo makes the range end at r.hi, and begin at r.lo at the latest.
func (s *slidingSum) moveTo(r span, out *record.Column) error {
	a := s.f.agg
	for ; s.next < r.hi; s.next++ {
		if a.Merge(s.sum, s.base+s.next); s.next%mergeStep == mergeStep-1 {
			if err := s.f.out.Reserve(0); err != nil {
				return err
			}
		}
	}
	if lo := min(r.lo, s.next); lo > s.turned {
		for slot := s.base + s.next - 2; slot >= s.base+lo; slot-- {
			a.Merge(slot, slot+1)
			if err := s.f.account(out); err != nil {
				return err
			}
		}
		s.turned = s.next
		a.Clear(s.sum, s.sum+1)
	}
	return nil
}

// addTo merges the range of the last moveTo into a slot.
func (s *slidingSum) addTo(total int, r span) {
	if r.lo >= r.hi {
		return
	}
	if r.lo < s.turned {
		s.f.agg.Merge(total, s.base+r.lo)
	}
	s.f.agg.Merge(total, s.sum)
}

// slide appends the results of a number of frames, which lie in the loaded slots. Those are below slot n, which has the rows before them if
// frames have no start. Slot n+1 is scratch space.
func (f *windowFunc) slide(loaded span, n, frames int, out *record.Column, weight int64, frame func(i int) frameParts) error {
	a, total := f.agg, n+1
	sums := make([]slidingSum, f.partCount(), len(frameParts{}))
	for k := range sums {
		base := k * (n + 2)
		sums[k] = slidingSum{f: f, base: base, turned: loaded.lo, next: loaded.lo, sum: base + n}
		if k == 0 {
			continue
		}
		a.Clear(base+n, base+n+1)
		for slot := loaded.lo; slot < loaded.hi; slot++ { // each part needs slots of its own
			a.Merge(base+slot, slot)
			if err := f.account(out); err != nil {
				return err
			}
		}
	}
	growing := f.plan.Frame.Start.Unbounded && len(sums) == 1
	for i := range frames {
		result, parts := n, frame(i)
		if !growing {
			result = total
			a.Clear(total, total+1)
		}
		for k := range sums {
			if err := sums[k].moveTo(parts[k], out); err != nil {
				return err
			}
			if !growing {
				sums[k].addTo(total, parts[k])
			}
		}
		if err := a.AppendResult(out, result, weight); err != nil {
			return err
		}
		if err := f.account(out); err != nil {
			return err
		}
	}
	return nil
}
