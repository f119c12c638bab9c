// Package corrupt damages the contents of a file as a faulty disk does.
package corrupt

import (
	"bytes"
	"fmt"
	"math/rand/v2"
)

// Kind is a kind of fault.
type Kind string

// The kinds of fault.
const (
	Flip     Kind = "flip"     // one bit changes
	Truncate Kind = "truncate" // the end is lost
	Zero     Kind = "zero"     // a block reads as zeros
	Misplace Kind = "misplace" // a block has the contents of another one
	Revert   Kind = "revert"   // a block has its earlier contents, as after a lost write
)

// Kinds lists all kinds.
var Kinds = []Kind{Flip, Truncate, Zero, Misplace, Revert}

// attempts bounds the search for a place where a fault changes anything.
const attempts = 64

// Apply returns a damaged copy of data and a description of the fault, which is empty if the fault cannot change these contents. earlier is what the
// file's blocks held before, and may be nil. The fault strikes the part before any trailing zeros, because logs are preallocated.
func Apply(r *rand.Rand, kind Kind, data, earlier []byte) (damaged []byte, description string) {
	used := len(bytes.TrimRight(data, "\x00"))
	damaged = bytes.Clone(data)
	for i := 0; i < attempts && used > 0; i++ {
		at := r.IntN(used)
		if r.IntN(8) == 0 { // footers and last records are few bytes, but have their own code
			at = used - 1 - r.IntN(min(used, 64))
		}
		size := []int{512, 4096}[r.IntN(2)]
		start, contents := at-at%size, make([]byte, size)
		switch kind {
		case Flip:
			bit := r.IntN(8)
			damaged[at] ^= 1 << bit
			return damaged, fmt.Sprintf("flip bit %d of byte %d of %d", bit, at, used)
		case Truncate:
			return damaged[:at], fmt.Sprintf("truncate to %d of %d bytes", at, used)
		case Misplace:
			copy(contents, data[r.IntN(used)/size*size:])
		case Revert:
			copy(contents, earlier[min(start, len(earlier)):])
		}
		if n := copy(damaged[start:], contents); !bytes.Equal(data[start:start+n], contents[:n]) {
			return damaged, fmt.Sprintf("%s %d bytes at %d of %d", kind, n, start, used)
		}
	}
	return damaged, ""
}
