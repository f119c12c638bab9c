package ledger

import (
	"cmp"
	"math"
	"slices"

	"github.com/millrace/millrace/internal/ids"
)

// locator finds the jobs outside the window. It is valid until another job is folded or enters the window.
type locator struct {
	*Ledger
	leaders map[uint64][]*job // by key; nil until it is needed
}

// locate reports whether a record is an unfinished job without an entry, and returns its block or its leader if it has one.
func (c *locator) locate(r *Record) (b *Block, leader *job, ok bool) {
	switch {
	case r.Op != Insert || c.jobs[r.Offset] != nil || c.excluded.Has(r.Offset):
		return nil, nil, false
	case r.Offset >= c.pos.Indexed || r.Offset >= c.pos.Admitted && !r.delayed():
		return nil, nil, true
	case r.delayed():
		if b := c.parked.after(r.Offset); b != nil && b.From <= r.Offset && r.dueKey().compare(b.through) > 0 {
			return b, nil, true
		}
	}
	if r.Key == 0 {
		return nil, nil, false
	}
	if c.leaders == nil {
		c.leaders = map[uint64][]*job{}
		for _, j := range c.jobs {
			if j.Followers.exist() {
				c.leaders[j.Key] = append(c.leaders[j.Key], j)
			}
		}
	}
	for _, j := range c.leaders[r.Key] {
		if j.leads(r) {
			return nil, j, true
		}
	}
	return nil, nil, false
}

// NextOutside returns the lowest offset, from one on, at which there may be a job without an entry.
func (l *Ledger) NextOutside(from ids.Offset) ids.Offset {
	next := l.pos.Admitted
	if b := l.parked.after(from); b != nil {
		next = min(next, b.From)
	}
	for _, j := range l.jobs {
		if j.Followers.exist() && j.Followers.To > from {
			next = min(next, j.Followers.From)
		}
	}
	return max(next, from)
}

// Outside returns those of some records that are unfinished jobs without an entry. Later changes of a view may have withdrawn them; see Preview.
func (l *Ledger) Outside(records []Record) []Record {
	c := locator{Ledger: l}
	return slices.DeleteFunc(records, func(r Record) bool {
		_, _, ok := c.locate(&r)
		return !ok
	})
}

// Window returns the jobs with an entry in a range of offsets, in no order.
func (l *Ledger) Window(from, to ids.Offset) (out []Delivery) {
	for _, j := range l.jobs {
		if from <= j.Offset && j.Offset < to && j.State != placeholder {
			out = append(out, j.delivery())
		}
	}
	return out
}

// Available returns the jobs from an offset on that Lease would accept, in no order.
func (l *Ledger) Available(from ids.Offset) (out []Delivery) {
	if l.Next() == Never {
		return nil
	}
	for _, j := range l.ready.jobs {
		if j.Offset >= from {
			out = append(out, j.delivery())
		}
	}
	return out
}

// Preview returns a separate ledger whose window has the jobs of some records. Track then shows what admitting them would result in.
func Preview(now int64, records []Record, follows bool) *Ledger {
	l := New()
	l.Options.Follows, l.pos.Admitted = follows, math.MaxUint64
	for _, r := range records {
		r.Key, r.Misplaced = 0, false
		l.admit(now, &r)
	}
	l.retrack()
	return l
}

// SortByOffset sorts jobs by their offsets.
func SortByOffset(jobs []Delivery) {
	slices.SortFunc(jobs, func(a, b Delivery) int { return cmp.Compare(a.Offset, b.Offset) })
}
