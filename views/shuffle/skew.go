package shuffle

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/hotkeys"
	"github.com/millrace/millrace/proto/internalv1"
	"github.com/millrace/millrace/record"
	"github.com/millrace/millrace/ring"
)

// The sampling of an exchange begins with one row in 2^firstGap. The gap doubles after every samplesPerGap samples, up to 2^lastGap rows. A quiet
// exchange thus has enough samples, and a busy one spends almost nothing on them.
const (
	firstGap, lastGap = 2, 11
	samplesPerGap     = 256
)

// KeySampler samples the keys of the rows that a node sends into one exchange.
type KeySampler struct {
	samples atomic.Int64 // since the last take

	mu        sync.Mutex
	sketch    hotkeys.Sketch
	key, text []byte
}

// sample takes one random row from each gap. A fixed stride could coincide with a period of the input.
func (s *KeySampler) sample(d *record.Delta, columns []int, partitions int) {
	for from := 0; from < d.N; {
		gap := 1 << min(firstGap+s.samples.Load()/samplesPerGap, lastGap)
		if i := from + rand.IntN(gap); i < d.N {
			s.add(d, i, columns, partitions, uint64(gap))
		}
		from += gap
	}
}

func (s *KeySampler) add(d *record.Delta, row int, columns []int, partitions int, rows uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.samples.Add(1)
	s.key, s.text = record.AppendPartitionKey(s.key[:0], d, columns, row), s.text[:0]
	for i, c := range columns {
		if i > 0 {
			s.text = append(s.text, ", "...)
		}
		if d.Cols[c].Null(row) {
			s.text = append(s.text, "NULL"...)
		} else {
			s.text = record.AppendText(s.text, &d.Cols[c], row)
		}
	}
	p := uint32(ring.Partition(s.key, partitions))
	s.sketch.AddRows(p, rows)
	s.sketch.AddKey(s.key, s.text, p, rows)
}

// Take returns what was sampled since the last call, or nil.
func (s *KeySampler) Take() *internalv1.KeyLoad {
	if s.samples.Load() == 0 {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	load := s.sketch.Load()
	s.sketch, s.key, s.text = hotkeys.Sketch{}, nil, nil
	s.samples.Store(0)
	return load
}
