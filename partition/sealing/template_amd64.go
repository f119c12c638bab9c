//go:build !purego

package sealing

import "golang.org/x/sys/cpu"

// hasVectors reports whether expandVector may be called.
var hasVectors = cpu.X86.HasAVX2

// expandVector is expandShort with AVX2. It returns the new length of dst and the number of steps that it has not performed. It checks all
// bounds itself.
//
//go:noescape
func expandVector(dst []byte, steps []step, row int) (n, left int)
