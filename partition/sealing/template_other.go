//go:build !amd64 || purego

package sealing

const hasVectors = false

func expandVector(dst []byte, steps []step, _ int) (n, left int) { return len(dst), len(steps) }
