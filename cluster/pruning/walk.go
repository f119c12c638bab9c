package pruning

import (
	"github.com/millrace/millrace/internal/ids"
	"github.com/millrace/millrace/partition"
	"github.com/millrace/millrace/partition/logformat"
	"github.com/millrace/millrace/record"
)

const (
	// BlockOffsets is the size of a block, the smallest range that has a summary.
	BlockOffsets = 1 << blockBits
	blockBits    = 10
	// A summary of level n+1 covers 2^fanoutBits summaries of level n. The top level covers 2^30 offsets.
	fanoutBits = 4
	topLevel   = Levels - 1
	// Levels is the number of levels of summaries.
	Levels = 6
	// piecesAtOnce bounds the summaries that one call of Next visits.
	piecesAtOnce = 1024
)

// span returns how many offsets a summary of a level covers.
func span(level int) ids.Offset { return BlockOffsets << (fanoutBits * level) }

// BlockStart returns the first offset of the block that contains an offset.
func BlockStart(o ids.Offset) ids.Offset { return o &^ (BlockOffsets - 1) }

// GroupStart returns the first offset of the largest group of blocks that contains `from` and is complete at `to`, or else of the smallest one.
// It ignores groups with more blocks than one call of Next visits.
func GroupStart(from, to ids.Offset) ids.Offset {
	level := 1
	for span(level+1) <= piecesAtOnce*BlockOffsets && from|(span(level+1)-1) < to {
		level++
	}
	return from &^ (span(level) - 1)
}

// Stored looks up the stored summaries of one stream in one partition.
type Stored interface {
	// Get returns the summary of a level whose range ends at an offset, or nil. It is valid until the next call.
	Get(end ids.Offset, level uint8) ([]byte, error)
}

// Action is what a scan does with a range of the log.
type Action uint8

const (
	Read  Action = iota
	Skip         // no row is needed
	Count        // only the number of rows is needed
)

// Piece is the batches that begin in a range of offsets, and what to do with them.
type Piece struct {
	From, To ids.Offset
	Action   Action
	Summary  *Summary // of a piece to skip or count
	Builder  *Builder // of a piece to read that lacks summaries; nil: none are to be built
}

// Walk divides ranges of one log into pieces, and collects the summaries that are built on the way.
type Walk struct {
	Shape *Shape
	// First and End are the start of the log, which may be within a batch, and the offset after its last batch.
	First, End ids.Offset
	// Decide chooses the action for a summary. Unless exact is true, retention has removed some of the rows that it describes.
	Decide func(s *Summary, exact bool) Action
	// Build enables builders. BuildLast also enables one for the log's incomplete last block.
	Build, BuildLast bool
	// MaxBuild bounds the offsets in one piece with a builder; 0: no bound.
	MaxBuild ids.Offset

	built []partition.StoredSummary
}

// TakeBuilt returns the summaries that were built since the last call.
func (w *Walk) TakeBuilt() []partition.StoredSummary {
	built := w.built
	w.built = nil
	return built
}

func (w *Walk) store(s *Summary, start ids.Offset, level int) {
	w.built = append(w.built, partition.StoredSummary{End: start + span(level), Level: uint8(level), Value: s.encode()})
}

// Next returns the first pieces of a range, in order, and the offset at which to continue.
func (w *Walk) Next(stored Stored, from, to ids.Offset) (pieces []Piece, next ids.Offset, err error) {
	for n := 0; from < to && n < piecesAtOnce; n++ {
		s, start, action, err := w.largest(stored, from, to)
		if err != nil {
			return nil, 0, err
		}
		if action != Read {
			pieces = append(pieces, Piece{From: from, To: min(s.End, to), Action: action, Summary: s})
			if from = s.End; from >= to || from == BlockStart(from) {
				continue
			}
		}
		p := w.readBlock(s, action, start, from, to)
		pieces, from = w.join(pieces, p), p.To
	}
	return pieces, min(from, to), nil
}

// largest returns the largest summary at an offset that avoids a read. If there is none, it returns Read and the block's summary, or nil.
func (w *Walk) largest(stored Stored, from, to ids.Offset) (s *Summary, start ids.Offset, action Action, err error) {
	start = BlockStart(from)
	for level := topLevel; level >= 0; level-- {
		if level > 0 && (start%span(level) != 0 || start+span(level) > w.End) {
			continue
		}
		if s, err = w.get(stored, start, level); s == nil && err == nil && level > 0 && w.Build {
			s, err = w.mergeChildren(stored, start, level)
		}
		if err != nil {
			return nil, 0, Read, err
		}
		if s == nil || s.End <= from {
			continue
		}
		// A summary is not exact for a range that covers only a part of it.
		if action = w.Decide(s, s.lowest >= w.First && s.first >= from && s.End <= to); action != Read {
			return s, start, action, nil
		}
	}
	return s, start, Read, nil
}

func (w *Walk) get(stored Stored, start ids.Offset, level int) (*Summary, error) {
	encoded, err := stored.Get(start+span(level), uint8(level))
	s := &Summary{}
	if err != nil || !s.decode(encoded) || !w.Shape.accepts(s) || s.End <= start || s.End > start+span(level) {
		return nil, err
	}
	return s, nil
}

// mergeChildren builds a summary from the stored ones of the level below, if they are all complete.
func (w *Walk) mergeChildren(stored Stored, start ids.Offset, level int) (*Summary, error) {
	merged := w.Shape.empty()
	for at := start; at < start+span(level); at += span(level - 1) {
		child, err := w.get(stored, at, level-1)
		if child == nil || child.End != at+span(level-1) {
			return nil, err
		}
		merged.merge(child)
	}
	w.store(merged, start, level)
	return merged, nil
}

// readBlock returns the piece for the rest of the block that begins at start. s is the block's summary, or nil, and action is what
// was done with the part that s describes.
func (w *Walk) readBlock(s *Summary, action Action, start, from, to ids.Offset) Piece {
	end := start + BlockOffsets
	p := Piece{From: from, To: min(end, to)}
	switch {
	case s != nil && s.End == end:
		p.From = min(max(from, s.first), p.To) // avoids reading the batch that reaches into the block
	case !w.Build || p.To < end && (p.To < w.End || !w.BuildLast) || s != nil && s.End >= p.To:
	case s != nil && action != Read:
		p.Builder = &Builder{walk: w, start: start, to: p.To, current: w.Shape.empty(), earlier: s}
	case from == start || from <= w.First:
		p.Builder = &Builder{walk: w, start: start, to: p.To, current: w.Shape.empty()}
	}
	return p
}

// join appends a piece to read, or extends the last piece to include it.
func (w *Walk) join(pieces []Piece, p Piece) []Piece {
	n := len(pieces) - 1
	// The blocks that a large batch covers have no rows, and need not interrupt a read.
	for n >= 0 && p.Builder == nil && pieces[n].Action == Skip && pieces[n].Summary.first == noOffset {
		n--
	}
	if n < 0 || pieces[n].Action != Read || (pieces[n].Builder == nil) != (p.Builder == nil) {
		return append(pieces, p)
	}
	if last := &pieces[n]; last.Builder != nil {
		if w.MaxBuild > 0 && p.To-last.From > w.MaxBuild {
			return append(pieces, p)
		}
		last.Builder.to = p.To
	}
	pieces[n].To = p.To
	return pieces[:n+1]
}

// Builder builds the summaries of a piece from its decoded batches.
type Builder struct {
	walk    *Walk
	start   ids.Offset // of the current block
	to      ids.Offset
	current *Summary
	earlier *Summary // of the part of the current block before the piece; nil: there is none
}

// Add includes a batch that becomes visible at an offset, which must not decrease. The batch's rows are those from index `from` on,
// in the columns that Shape.Columns names. mark is their contribution to the watermark, as in Summary.
func (b *Builder) Add(at ids.Offset, batch *logformat.Batch, cols []record.Column, from int, dead uint64, mark int64) {
	b.finishBefore(at)
	b.current.add(at, batch, cols, from)
	b.current.Dead += dead
	b.current.Mark = max(b.current.Mark, mark)
}

// Finish completes the summaries. It must only be called if the whole piece was read.
func (b *Builder) Finish() {
	if b.finishBefore(b.to); b.start < b.to {
		b.finishBlock(b.to)
	}
}

func (b *Builder) finishBefore(at ids.Offset) {
	for b.start+BlockOffsets <= at {
		b.finishBlock(b.start + BlockOffsets)
	}
}

func (b *Builder) finishBlock(end ids.Offset) {
	s := b.current
	if s.End = end; b.earlier != nil {
		s = b.walk.Shape.empty()
		s.merge(b.earlier)
		s.merge(b.current)
	}
	b.walk.store(s, b.start, 0)
	b.start, b.current, b.earlier = b.start+BlockOffsets, b.walk.Shape.empty(), nil
}
