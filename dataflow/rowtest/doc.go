// Package rowtest provides rows, sums of deltas and seeds for the tests of dataflow's packages. It imports none of those
// packages, so their internal tests can use it. Only tests may import it.
package rowtest
