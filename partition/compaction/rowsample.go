package compaction

import (
	"maps"

	"github.com/millrace/millrace/partition/logformat"
)

// maxSampledKeys bounds a rowSample. It keeps at least about half as many keys of a large table, so the standard error is about 2 %.
const maxSampledKeys = 4096

// rowSample estimates how many rows the records of a log leave, from the keys whose hashes have some bits clear. The zero value is empty.
type rowSample struct {
	mask uint64 // those bits, which are the lowest
	live map[uint64]struct{}
}

// add notes the next record of a key.
func (s *rowSample) add(key []byte, deleted bool) {
	hash := logformat.KeyHash(key)
	switch {
	case hash&s.mask != 0:
	case deleted:
		delete(s.live, hash)
	case s.live == nil:
		s.live = map[uint64]struct{}{hash: {}}
	default:
		if s.live[hash] = struct{}{}; len(s.live) > maxSampledKeys {
			s.mask = s.mask<<1 | 1
			maps.DeleteFunc(s.live, func(hash uint64, _ struct{}) bool { return hash&s.mask != 0 })
		}
	}
}

// rows returns the estimate.
func (s *rowSample) rows() int64 { return int64(len(s.live)) * int64(s.mask+1) }
