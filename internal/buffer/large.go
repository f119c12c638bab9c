package buffer

import "unsafe"

// Go can't interrupt a goroutine that copies or clears memory, and while the collector waits for that one, all others stand still. For hundreds of megabytes
// of new memory that is a fifth of a second. So what may be so large is done in pieces.
const pieceBytes = 256 << 10

// Grow is slices.Grow for a slice that may be very large.
func Grow[T any](s []T, more int) []T {
	if cap(s)-len(s) >= more {
		return s
	}
	return moved(s, max(len(s)+more, cap(s)+min(cap(s), cap(s)/4+256)))
}

// Append is append for bytes that may be very many.
func Append(dst, more []byte) []byte {
	if len(more) <= pieceBytes && (len(dst) <= pieceBytes || len(more) <= cap(dst)-len(dst)) {
		return append(dst, more...)
	}
	dst = Grow(dst, len(more))[:len(dst)+len(more)]
	copyAll(dst[len(dst)-len(more):], more)
	return dst
}

// maxDoubled is the capacity in bytes from which Double grows a slice as Grow does.
const maxDoubled = 4 << 20

// Double is Grow for a buffer that is often filled from nothing. Growing by a quarter would allocate five times its final size.
func Double(b []byte, more int) []byte {
	if cap(b)-len(b) >= more || cap(b) >= maxDoubled {
		return Grow(b, more)
	}
	return moved(b, max(len(b)+more, 2*cap(b)))
}

// moved returns a copy of s with a capacity.
func moved[T any](s []T, capacity int) []T {
	to := make([]T, len(s), capacity)
	copyAll(to, s)
	return to
}

func copyAll[T any](to, from []T) {
	for at, n := 0, piece[T](); at < len(from); at += n {
		copyPiece(to[at:], from[at:min(at+n, len(from))])
	}
}

// Clear is clear for a slice that may be very large.
func Clear[T any](s []T) {
	for at, n := 0, piece[T](); at < len(s); at += n {
		clearPiece(s[at:min(at+n, len(s))])
	}
}

// piece is how many elements one has.
func piece[T any]() int {
	var element T
	return max(1, pieceBytes/max(1, int(unsafe.Sizeof(element))))
}

// A call is where a goroutine looks whether it is to stop, so these must stay calls.

//go:noinline
func copyPiece[T any](to, from []T) { copy(to, from) }

//go:noinline
func clearPiece[T any](s []T) { clear(s) }
