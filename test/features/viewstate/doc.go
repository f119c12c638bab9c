// Package viewstate tests, on the built binary, that view state which cannot be recomputed survives moves, drains and damaged files.
package viewstate
