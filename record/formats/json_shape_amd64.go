//go:build !purego

package formats

import (
	"unsafe"

	"golang.org/x/sys/cpu"
)

// smallestPage is the granularity of memory protection, in bytes.
const smallestPage = 4096

// canWalkVector reports whether walkVector may read b. It loads up to maxSeparator bytes past the end of b and ignores them, which is safe
// only if they are in the same page as the last byte.
func canWalkVector(b []byte) bool {
	last := uintptr(unsafe.Pointer(unsafe.SliceData(b))) + uintptr(len(b)) - 1
	return cpu.X86.HasAVX2 && cpu.X86.HasBMI1 && len(b) > 0 && last%smallestPage < smallestPage-maxSeparator
}

// walkVector follows the graph from the candidates e at offset i of b. It reads ASCII strings without escapes, unsigned numbers of up to 16
// characters without an exponent, true, false and null, and stores them in slots. It returns one of:
//
//   - an edge and the offset after its separator, if the value there is of another kind or malformed;
//   - nil and the offset after the closing brace;
//   - nil and -1, if no candidate matches.
//
//go:noescape
func walkVector(b []byte, i int, e *jsonEdge, slots *jsonSlot) (stop *jsonEdge, at int)
