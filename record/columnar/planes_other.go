//go:build !amd64 || purego

package columnar

func joinVectors[T int32 | int64]([]T, []byte, T, T) int { return 0 }

func highestOfVectors([]int32) (highest uint32, n int) { return 0, 0 }
