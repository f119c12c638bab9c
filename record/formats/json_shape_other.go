//go:build !amd64 || purego

package formats

func canWalkVector([]byte) bool { return false }

func walkVector([]byte, int, *jsonEdge, *jsonSlot) (*jsonEdge, int) { return nil, -1 }
