// Package buffer sizes slices that are used again and again, so that steady work allocates nothing and one large use doesn't hold its
// memory for good.
package buffer

// KeptBytes is how many bytes a buffer of texts and the like keeps for its next use.
const KeptBytes = 1 << 20

// keptElements is the capacity that a buffer keeps however little of it was used.
const keptElements = 4096

// Resize returns s with length n; the contents are undefined. It grows by a quarter more than needed, so that it seldom has to.
func Resize[T any](s []T, n int) []T {
	if cap(s) < n {
		return make([]T, n, n+n/4)
	}
	return s[:n]
}

// Extend gives s n elements; those that are new are zero.
func Extend[T any](s []T, n int) []T {
	if n <= len(s) {
		return s[:n]
	}
	if n > cap(s) {
		return moved(s, max(n, 2*cap(s)))[:n]
	}
	old := len(s)
	s = s[:n]
	clear(s[old:])
	return s
}

// Shrink returns s without elements, for a use like the last one, which needed n.
func Shrink[T any](s []T, n int) []T {
	if cap(s) > 4*n+keptElements {
		return nil
	}
	return s[:0]
}

// Fill sets all elements of s to v.
func Fill[T any](s []T, v T) {
	for i := range s {
		s[i] = v
	}
}

// CommonPrefix returns the number of leading bytes that a and b share.
func CommonPrefix(a, b []byte) (n int) {
	if n = min(len(a), len(b)); string(a[:n]) != string(b[:n]) {
		for n = 0; a[n] == b[n]; n++ {
		}
	}
	return n
}
