package logformat

import (
	"sort"

	"github.com/millrace/millrace/internal/ids"
)

// History lists the terms of a log. Two logs that have the same term at an LSN are identical up to there (Raft's log matching, section 5.3, with
// the search of Kafka's KIP-101).
type History struct {
	Base     LSN // earlier terms are unknown; BaseTerm is the term at Base
	BaseTerm Term
	Starts   []TermStart // ascending
}

// At returns the term of the entry at lsn, which is at or above base.
func (h *History) At(lsn LSN) Term {
	i := sort.Search(len(h.Starts), func(i int) bool { return h.Starts[i].First > lsn })
	if i == 0 {
		return h.BaseTerm
	}
	return h.Starts[i-1].Term
}

// Floor returns the highest LSN up to end whose term isn't above t; below base when none is known.
func (h *History) Floor(t Term, end LSN) LSN {
	i := sort.Search(len(h.Starts), func(i int) bool { return t.Less(h.Starts[i].Term) })
	if i < len(h.Starts) {
		end = min(end, h.Starts[i].First-1)
	}
	if end <= h.Base && h.Base > 0 && t.Less(h.BaseTerm) {
		return min(end, h.Base-1)
	}
	return end
}

// Append notes the term of the entry at lsn, the last one, and reports whether it is the first of its term.
func (h *History) Append(t Term, lsn LSN) bool {
	if n := len(h.Starts); n > 0 && h.Starts[n-1].Term == t {
		return false
	}
	h.Starts = append(h.Starts, TermStart{t, lsn})
	return true
}

// Truncate forgets the terms that begin after end, and returns their epochs.
func (h *History) Truncate(end LSN) (epochs []ids.Epoch) {
	for n := len(h.Starts); n > 0 && h.Starts[n-1].First > end; n-- {
		if e := h.Starts[n-1].Term.Epoch; len(epochs) == 0 || epochs[len(epochs)-1] != e {
			epochs = append(epochs, e)
		}
		h.Starts = h.Starts[:n-1]
	}
	return epochs
}

// Of returns the terms of an epoch.
func (h *History) Of(epoch ids.Epoch) []TermStart {
	lo := sort.Search(len(h.Starts), func(i int) bool { return h.Starts[i].Term.Epoch >= epoch })
	hi := sort.Search(len(h.Starts), func(i int) bool { return h.Starts[i].Term.Epoch > epoch })
	return h.Starts[lo:hi]
}

// Trim forgets the terms that end before first-1, and returns the lowest epoch that is still needed.
func (h *History) Trim(first LSN) ids.Epoch {
	n := 0
	for n+1 < len(h.Starts) && h.Starts[n+1].First < first {
		n++
	}
	h.Starts = append(h.Starts[:0], h.Starts[n:]...)
	if len(h.Starts) == 0 {
		return 0
	}
	return h.Starts[0].Term.Epoch
}
