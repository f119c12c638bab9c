package replay

import (
	"cmp"

	"github.com/millrace/millrace/dataflow/opstate"
)

// entryBytes is about the memory of an entry of opstate.MemState besides its key and value.
const entryBytes = 112

// countedState is an opstate.State in memory that reports its size.
type countedState struct {
	entries opstate.MemState
	replay  *Replay
}

func (s *countedState) Get(key []byte) ([]byte, bool, error) { return s.entries.Get(key) }

func (s *countedState) Scan(lo, hi []byte, fn func(key, value []byte) (bool, error)) error {
	return s.entries.Scan(lo, hi, fn)
}

func (s *countedState) Set(key, value []byte) error {
	s.replay.stateBytes += int64(len(key)+len(value)+entryBytes) - s.sizeOf(key)
	return cmp.Or(s.replay.watch(0), s.entries.Set(key, value))
}

func (s *countedState) Delete(key []byte) error {
	s.replay.stateBytes -= s.sizeOf(key)
	return s.entries.Delete(key)
}

func (s *countedState) sizeOf(key []byte) int64 {
	if value, ok, _ := s.entries.Get(key); ok { // it never fails
		return int64(len(key) + len(value) + entryBytes)
	}
	return 0
}
