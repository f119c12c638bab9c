package multijoin

import "github.com/millrace/millrace/dataflow/opstate"

// warmKeys is the number of keys whose cache misses overlap.
const warmKeys = 32

// warmer announces the next keys to a state that implements opstate.Warmer.
type warmer struct {
	encoded []byte
	keys    [][]byte
}

// warm announces the first of the remaining keys, and returns how many need no further call.
func (w *warmer) warm(state opstate.State, remaining int, appendKey func(dst []byte, i int) []byte) int {
	to, ok := state.(opstate.Warmer)
	if !ok || remaining == 1 || !to.NeedsWarming() {
		return remaining
	}
	w.encoded, w.keys = w.encoded[:0], w.keys[:0]
	for i := 0; i < min(remaining, warmKeys) && len(w.encoded) < segmentBytes; i++ {
		from := len(w.encoded)
		w.encoded = appendKey(w.encoded, i)
		w.keys = append(w.keys, w.encoded[from:])
	}
	to.Warm(w.keys)
	n := len(w.keys)
	if len(w.encoded) > 2*segmentBytes {
		*w = warmer{}
	}
	return n
}
