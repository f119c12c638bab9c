package fetch

import (
	"math/bits"
	"sync"

	"github.com/millrace/millrace/internal/buffer"
	"github.com/millrace/millrace/internal/recordbatch"
	"github.com/millrace/millrace/partition/logformat"
)

const (
	// copiedBytes is up to what size a payload is copied although it could be sent from where it is: each piece of an answer has its price.
	copiedBytes = 2 << 10
	// Memory for copies is taken in chunks of 2^chunkLeast to 2^chunkMost bytes, each twice as large as the one before: most answers are small, and
	// who reads from the start wants megabytes.
	chunkLeast, chunkMost = 12, 20
)

// chunks keep their memory from answer to answer: to clear and collect it would take as long as to copy into it.
var chunks [chunkMost + 1]sync.Pool

// newChunk returns empty memory for at least need bytes.
func newChunk(need int) *[]byte {
	class := max(bits.Len(uint(need-1)), chunkLeast)
	if class > chunkMost {
		b := make([]byte, 0, need)
		return &b
	}
	if b, ok := chunks[class].Get().(*[]byte); ok {
		return b
	}
	b := make([]byte, 0, 1<<class)
	return &b
}

// segments are the record batches of a partition as they are sent: some are where the log has them in memory, others are copies.
type segments struct {
	parts [][]byte
	size  int
	chunk []byte // memory for copies, as far as it is used
	grows bool   // the last part is the end of the chunk
	taken []*[]byte
	held  []*buffer.Lease // of the parts that are not copies
}

// free gives the chunks back, once the answer was sent.
func (s *segments) free() {
	for _, b := range s.taken {
		if class := bits.Len(uint(cap(*b) - 1)); class <= chunkMost {
			chunks[class].Put(b)
		}
	}
	for _, l := range s.held {
		l.Release()
	}
	*s = segments{}
}

// batch adds a batch. kept: its body stays as it is, and needn't be copied.
func (s *segments) batch(b *logformat.Batch, body []byte, crc uint32, kept bool) {
	kept = kept && len(body) > copiedBytes
	need := recordbatch.FrameLen
	if !kept {
		need += len(body)
	}
	if cap(s.chunk)-len(s.chunk) < need {
		chunk := newChunk(max(need, min(2*cap(s.chunk), 1<<chunkMost)))
		s.taken = append(s.taken, chunk)
		s.chunk, s.grows = *chunk, false
	}
	from := len(s.chunk)
	s.chunk = recordbatch.Frame(s.chunk, int64(b.BaseOffset), int32(b.Epoch), crc, len(body))
	if !kept {
		s.chunk = append(s.chunk, body...)
	}
	if s.grows {
		last := &s.parts[len(s.parts)-1]
		*last = s.chunk[from-len(*last):]
	} else {
		s.parts = append(s.parts, s.chunk[from:])
	}
	if s.grows = !kept; kept {
		s.parts, s.held = append(s.parts, body), append(s.held, b.Lease.Hold())
	}
	s.size += recordbatch.FrameLen + len(body)
}
