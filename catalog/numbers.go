package catalog

import (
	"math"
	"slices"

	"github.com/millrace/millrace/internal/fault"
	internalv1 "github.com/millrace/millrace/proto/internalv1"
)

// takeNumbers allocates the next values of an identity column or a sequence.
func takeNumbers(w *workingState, res *internalv1.CommandResult, c *internalv1.TakeNumbers) error {
	if at := sequenceIndex(w.st, c.Log); at >= 0 {
		return takeSequence(w, res, at, c.Count)
	}
	at := slices.IndexFunc(w.st.Streams, func(s *internalv1.StreamDef) bool { return s.Stream.Id == c.Log })
	if at < 0 || w.st.Streams[at].NextNumber == 0 {
		return fault.SQL(fault.NotFound, sqlUndefined, "the table was dropped concurrently, or has no identity column")
	}
	old := w.st.Streams[at]
	if old.NextNumber > math.MaxInt64-int64(c.Count) {
		return fault.SQL(fault.Exhausted, "2200H", "the identity column of %q has reached its maximum value", old.Stream.Name)
	}
	res.FirstNumber = old.NextNumber
	def := editStream(old)
	def.NextNumber += int64(c.Count)
	setStream(w, at, def)
	return nil
}

// setNumbers sets the next value of an identity column or a sequence.
func setNumbers(w *workingState, c *internalv1.SetNumbers) error {
	if at := sequenceIndex(w.st, c.Log); at >= 0 {
		return setSequence(w, at, c.Next, c.Taken)
	}
	at := slices.IndexFunc(w.st.Streams, func(s *internalv1.StreamDef) bool { return s.Stream.Id == c.Log })
	if at < 0 || w.st.Streams[at].NextNumber == 0 || c.Next < 1 {
		return fault.SQL(fault.NotFound, sqlUndefined, "the table was dropped concurrently, or has no identity column")
	}
	def := editStream(w.st.Streams[at])
	def.NextNumber = c.Next
	def.NumbersSet++
	setStream(w, at, def)
	w.changed = true
	return nil
}
