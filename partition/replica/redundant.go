package replica

import (
	"slices"

	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition/logformat"
)

// maxRedundant bounds the batches in one redundantCopies. Later ones are read like any other batch.
const maxRedundant = 4096

// redundantCopies lists the batches of compaction's copies whose originals are still in the log. Only the primary that has appended them
// knows it, and only in memory.
type redundantCopies struct {
	term  logformat.Term
	start ids.Offset   // no original lies below it
	bases []ids.Offset // ascending; readers share it, so it is only appended to
}

// add notes a batch whose originals lie at or after start.
func (c *redundantCopies) add(h *logformat.Header, start ids.Offset) {
	if c.term != h.Term || c.start != start {
		*c = redundantCopies{term: h.Term, start: start}
	}
	if len(c.bases) < maxRedundant {
		c.bases = append(c.bases, h.Base)
	}
}

// in returns the batches for a log that begins at start. After a change of the term, the offsets may belong to other batches, and another
// primary may have removed the originals.
func (c *redundantCopies) in(term logformat.Term, start ids.Offset) []ids.Offset {
	if c.term != term || start > c.start {
		return nil
	}
	return c.bases
}

// Redundant reports whether the batch at an offset only repeats rows that precede it in the extent.
func (x *Extent) Redundant(base ids.Offset) bool {
	_, found := slices.BinarySearch(x.redundant, base)
	return found
}
