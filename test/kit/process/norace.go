//go:build !race

package process

// raced is true if the tests use the race detector, in which case the binary under test does too.
const raced = false
