//go:build !linux

package javascript

// lowerPriority is implemented only for Linux.
func lowerPriority(int) {}
