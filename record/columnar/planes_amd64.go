//go:build !purego

package columnar

import (
	"math"

	"golang.org/x/sys/cpu"
)

// lanes is how many values the assembly processes at a time.
const lanes = 8

// joinVectors does the work of joinPlanes for the first elements of out, and returns their number.
func joinVectors[T int32 | int64](out []T, planes []byte, base, factor T) int {
	n, count := len(out)&^(lanes-1), len(planes)/len(out)
	if !cpu.X86.HasAVX2 || n == 0 || count == 0 || count > 4 || uint64(factor) > math.MaxUint32 {
		return 0
	}
	// The last plane is repeated in place of missing ones, and the mask removes it there.
	var starts [4]*byte
	for p := range starts {
		starts[p] = &planes[min(p, count-1)*len(out)]
	}
	mask := uint32(math.MaxUint32) >> (32 - 8*count)
	switch first := any(&out[0]).(type) {
	case *int32:
		join32(first, n, &starts, uint64(mask), int64(base), uint64(factor))
	case *int64:
		join64(first, n, &starts, uint64(mask), int64(base), uint64(factor))
	}
	return n
}

// highestOfVectors returns the greatest of the first n codes, as unsigned numbers.
func highestOfVectors(codes []int32) (highest uint32, n int) {
	if n = len(codes) &^ (lanes - 1); n == 0 || !cpu.X86.HasAVX2 {
		return 0, 0
	}
	return highest32(&codes[0], n), n
}

// In these functions, n is a positive multiple of lanes.

//go:noescape
func join32(out *int32, n int, planes *[4]*byte, mask uint64, base int64, factor uint64)

//go:noescape
func join64(out *int64, n int, planes *[4]*byte, mask uint64, base int64, factor uint64)

//go:noescape
func highest32(codes *int32, n int) uint32
