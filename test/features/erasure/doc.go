// Package erasure tests ERASE on real processes: what clients can read afterwards, and what the files contain.
package erasure
